# A server, its stations and flow, and two copies of the service. See README.md.
name: thebes-service

services:
  thebes:
    extends: {file: ../../compose.yaml, service: thebes}

  setup:
    image: ${THEBES_IMAGE:-thebes}
    pull_policy: never
    entrypoint: [thebes, apply, -f, thebes.yaml]
    working_dir: /example
    environment:
      NATS_URL: nats://thebes:4222
    volumes:
      - .:/example:ro
    depends_on:
      thebes: {condition: service_healthy}

  risk:
    build: .
    init: true
    environment:
      NATS_URL: nats://thebes:4222
    deploy: {replicas: 2}
    restart: unless-stopped
    depends_on:
      setup: {condition: service_completed_successfully}

volumes:
  data:
