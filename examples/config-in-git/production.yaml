db:
  host: pg.production.internal
  password: TOKEN
