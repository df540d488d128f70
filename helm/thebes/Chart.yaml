apiVersion: v2
name: thebes
description: Thebes, a clustered, NATS-compatible message broker with persistent streams and work queues
type: application
version: 0.7.0
appVersion: 0.7.0
keywords: [nats, jetstream, messaging, queue]
