// Package e2e contains only tests and benchmarks. They run the release binary as separate processes against real brokers,
// kills and failing disks. The tests have the build tag faults and need root, strace, mosquitto, and python3 with paho-mqtt.
// A missing tool fails them; they never skip.
//
// TestContract checks what Postrider promises on every supported broker. It uses Mosquitto unless POSTRIDER_TEST_BROKER is
// nats, rabbitmq or cloud; make test-brokers runs those three.
package e2e
