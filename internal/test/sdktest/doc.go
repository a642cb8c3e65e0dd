// Package sdktest contains only tests and benchmarks. They run the release binary with the apps in testdata/sdk, in Python
// and in JavaScript, and a program with the Go apps. They have the build tag sdk, and need python3, node and mosquitto.
//
// The tests of the last release's SDKs also need the git history, and the tools from .ci/install python js. Only the
// tests named TestFramework* may need .ci/install frameworks. Those named TestPin* run on each change, and must be fast.
package sdktest
