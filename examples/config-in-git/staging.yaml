db:
  host: pg.staging.internal
  password: TOKEN
