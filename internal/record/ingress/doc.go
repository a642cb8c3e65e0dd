// Package ingress decodes inbound MQTT messages and posted CloudEvents into inputs, and maps topics to runs by the
// subscription rules. It does no I/O, and never re-encodes an input's data.
package ingress
