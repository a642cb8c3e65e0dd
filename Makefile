# What is needed: Go, and nothing else for build, test and bench. The others say below what they add.

GOLANGCI = go run github.com/golangci/golangci-lint/v2/cmd/golangci-lint@v2.15.0
BINARY = postrider
NATS = github.com/nats-io/nats-server/v2@v2.15.3 # later ones need Go 1.27

# The longest first, so that none is left to run alone.
PACKAGES = ./relay ./executor ./...

.PHONY: all build test race vet lint bench bars test-faults test-nats ci

all: build test

build: # one static binary, stripped; HTTP/2 would need TLS, which its listener does not speak
	CGO_ENABLED=0 go build -trimpath -tags nethttpomithttp2 -ldflags '-s -w' -o $(BINARY) .

test:
	go test $(PACKAGES)

race: # the race detector needs a C compiler and its headers; it leaves SQLite alone, which would be 20 times slower
	CGO_ENABLED=1 go test -race -gcflags=modernc.org/sqlite/lib=-race=false -shuffle=on -timeout 15m $(PACKAGES)

vet: # the last one is all that is done for macOS
	go vet ./...
	go vet -tags faults ./...
	GOOS=darwin GOARCH=arm64 CGO_ENABLED=0 go vet ./...

lint: # builds the linter on first use
	$(GOLANGCI) run ./...

# One package after the other, so that none disturbs another. A bar that is missed is reported, and no failure.
bench: # the ratios with their bars are listed at the end; mosquitto is measured too where it is installed
	@go test -run '^$$' -bench . -skip '^BenchmarkBar' -benchmem -p 1 -timeout 30m ./... | awk '{ print } /^ok/ { ok = 1 } /^(--- )?FAIL/ { failed = 1 } \
		/^Benchmark/ { bar = ratio = ""; for (i = 4; i <= NF; i += 2) { if ($$i == "bar") bar = $$(i-1); if ($$i == "ratio") ratio = $$(i-1) } \
			if (bar != "") list[n++] = sprintf("%-40s %6.2f  at least %-4g %s", $$1, ratio, bar, ratio+0 >= bar+0 ? "met" : "NOT MET") } \
		/^Benchmark.*mosquitto/ { mosquitto = 1 } \
		END { print ""; for (i = 0; i < n; i++) print list[i]; if (!mosquitto) print "mosquitto was not measured: it is not installed"; \
			exit failed || !ok }'

bars: # README's table of speed, measured anew: 20 minutes; Linux, mosquitto, python3, 8 GB in TMPDIR
	@go test -run '^$$' -bench '^BenchmarkBar' -benchtime 1x -p 1 -timeout 2h ./executor ./relay ./fold . | awk -f testdata/bars.awk - README.md

# Kills, faulty disks, real brokers. Tests fail where a tool is missing; they never skip. Only those in files with the tag
# run here: the others ran before.
FAULTS = $(shell grep -l --include='*_test.go' -r '^//go:build.*faults' .)

test-faults: # root, strace, python3 with paho-mqtt, mosquitto
	@test -n "$(FAULTS)"
	go test -tags faults -count 1 -timeout 15m -run '^('"$$(sed -n 's/^func \(Test[A-Za-z0-9_]*\).*/\1/p' $(FAULTS) | paste -sd'|' -)"')$$' \
		$(sort $(dir $(FAULTS)))

test-nats: # the tests that take any real broker, with nats-server (MQTT on JetStream), which it builds; no part of ci
	dir=$$(mktemp -d) && trap 'rm -r "$$dir"' EXIT && GOBIN=$$dir go install $(NATS) && \
		POSTRIDER_TEST_NATS=$$dir/nats-server go test -tags faults -count 1 -timeout 15m \
		-run '^Test(EverythingArrivesThroughARealBroker|BrokerThatForgetsWhatItConfirmed|HandOverBetweenTwoNodes|RingOfThree|StormOfKills)$$' .

ci: build vet lint race test-faults
