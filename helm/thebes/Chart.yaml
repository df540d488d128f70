apiVersion: v2
name: thebes
description: Thebes, a clustered, NATS-compatible message broker with persistent streams and work queues
type: application
version: 0.8.0-dev
appVersion: 0.8.0-dev
keywords: [nats, jetstream, messaging, queue]
