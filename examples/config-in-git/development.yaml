db:
  host: pg.development.internal
  password: TOKEN
