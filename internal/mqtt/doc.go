// Package mqtt is the MQTT 3.1.1 client that the relay and the fold use. It is the only package that imports paho.
//
// Each Client or Subscriber is a single connection. It never reconnects, stores messages or resends them: the caller's
// supervisor dials again when it needs a new connection, and the outbox is the only queue. A [Delivery] therefore succeeds
// only if its PUBACK arrived on the connection that sent the message (TestDeliveryNeedsPuback).
//
// A [Client] publishes with a clean session. A [Subscriber] receives with a persistent session and acknowledges a message
// only when its consumer calls Ack. The two must not share a client ID, because the packet IDs of the two directions would
// collide in the broker.
//
// A broker may be a cluster with several addresses. Connecting then tries each address once, in the order of a [Failover].
//
// Timeouts adapt to the round trip that is measured while connecting. A malformed packet from the broker ends the connection
// with [ErrProtocol], and never reaches paho. Memory use does not depend on what the broker sends; see [MaxPayload].
package mqtt
