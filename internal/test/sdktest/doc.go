// Package sdktest contains only tests and benchmarks. They run the release binary with the apps in testdata/sdk, in Python
// and in JavaScript. They have the build tag sdk, and need python3, node and mosquitto.
package sdktest
