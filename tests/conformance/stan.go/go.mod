module thebes/conformance/stan

go 1.27.0

// The last release of stan.go, with a nats.go of its time.
require (
	github.com/nats-io/nats-server/v2 v2.0.0
	github.com/nats-io/nats-streaming-server v0.0.0
	github.com/nats-io/stan.go v0.10.4
)

require (
	github.com/gogo/protobuf v1.3.2 // indirect
	github.com/klauspost/compress v1.17.0 // indirect
	github.com/nats-io/nats.go v1.31.0 // indirect
	github.com/nats-io/nkeys v0.4.5 // indirect
	github.com/nats-io/nuid v1.0.1 // indirect
	golang.org/x/crypto v0.6.0 // indirect
	golang.org/x/sys v0.5.0 // indirect
)

replace github.com/nats-io/nats-server/v2 => ./nats-server

replace github.com/nats-io/nats-streaming-server => ./streaming-server
