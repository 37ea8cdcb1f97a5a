# Keeps the event log in PostgreSQL, and starts no broker. See docs/operating/deploy.md.
x-weir: &weir
  environment:
    WEIR_KAFKA_BROKERS: ""

services:
  migrate:
    <<: *weir
    depends_on:
      kafka: !reset null
  server: *weir
  workers: *weir

  kafka:
    # A service with a profile starts only on request.
    profiles: [kafka]
