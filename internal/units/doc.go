// Package units parses durations, sizes and times as people write them. Flags, environment variables, HTTP requests, MQTT
// inputs and agent replies all use it, so they accept the same forms, which docs/reference/settings.md lists. An error quotes the value,
// gives an example and, where it can, names the cause. The package imports only the standard library.
package units
