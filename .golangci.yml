# Each rule states its reason. Silence a false positive in place, with //nolint, the linter's name and a reason.
version: "2"

run:
  build-tags: [browser, clients, dist, faults, fleet, models, sdk, vm, nethttpomithttp2] # ALL_TAGS in .ci/stages.sh

linters:
  default: none
  enable:
    - bidichk # bidirectional control characters make code look different from what compiles
    - depguard # confines the SQLite driver and the MQTT client; see below
    - durationcheck # multiplying two durations is usually a mistake
    - errcheck # ignoring an error must be explicit, with _ =
    - errorlint # errors are wrapped, so == does not match them
    - forbidigo # forbidden identifiers; see below
    - govet
    - ineffassign
    - misspell
    - nolintlint # every //nolint must name a linter and give a reason
    - promlinter # metric names and help texts follow Prometheus conventions
    - rowserrcheck # without rows.Err, a failed iteration looks like a complete one
    - sloglint # programs parse the logs, so their format must be consistent
    - sqlclosecheck # unclosed rows hold a snapshot, which makes the WAL grow
    - staticcheck
    - unconvert
    - unused
    - wastedassign

  settings:
    depguard:
      # TestImportArrows checks the imports of all other code. These two rules also cover tests.
      rules:
        driver:
          list-mode: lax
          files: ["$all", "!**/internal/sqlite/*.go", "!**/internal/test/sqlsteps/*.go"]
          deny:
            - pkg: modernc.org
              desc: only internal/sqlite may import the driver
        paho:
          list-mode: lax
          files: ["$all", "!**/internal/mqtt/*.go", "!**/internal/test/mqtttest/*.go"]
          deny:
            - pkg: github.com/eclipse/paho.mqtt.golang
              desc: only internal/mqtt may import the client, whose defaults lose messages
    errcheck:
      exclude-functions:
        - (*database/sql.Tx).Rollback # the transaction only read, or has already failed
        - (*postrider/internal/mqtt.conn).end # returns the first close reason, which most callers do not need
        - fmt.Fprintf # writes to stderr or to a buffer
        - fmt.Fprintln
    errorlint:
      errorf-multi: true
    forbidigo:
      analyze-types: true
      forbid:
        - pattern: ^fmt\.Print.*$
          msg: write output to the command's writers, and everything else to the logger
        - pattern: ^time\.Sleep$
          msg: wait on a channel, or poll until a deadline
        - pattern: ^log\.(Print|Fatal|Panic).*$
          pkg: ^log$
          msg: use the injected logger; only main may exit the process
        - pattern: ^os\.Exit$
          msg: only main may exit the process
        - pattern: ^slog\.(Debug|Info|Warn|Error|Default|SetDefault)(Context)?$
          msg: use the injected logger
        - pattern: ^prometheus\.(DefaultRegisterer|DefaultGatherer|MustRegister|Register)$
          msg: use the injected registry
    misspell:
      ignore-rules: [mosquitto] # the name of an MQTT broker
    nolintlint:
      require-explanation: true
      require-specific: true
    sloglint:
      no-mixed-args: true
      static-msg: true
      msg-style: lowercased
      key-naming-case: snake
      no-global: all
    staticcheck:
      # These style checks are disabled. Receivers are named for readability, and TestPackageComments checks package
      # comments.
      checks: ["all", "-ST1000", "-ST1003", "-ST1016", "-ST1020", "-ST1021", "-ST1022", "-QF1001", "-QF1008"]

  exclusions:
    rules:
      - path: ^main\.go$
        linters: [forbidigo]
        text: os\.Exit
      - path: ^examples/|^internal/cli/starter/templates/ # small programs that print and exit
        linters: [forbidigo]
      - path: ^examples/go/service/ # its main sets the default logger
        linters: [sloglint]
        text: default logger
      - path: _test\.go$ # test binaries that act as other programs
        linters: [forbidigo]
        text: os\.Exit|fmt\.Print
      - source: for .*(deadline|time\.Now\(\)\.Before) # polls until a deadline
        linters: [forbidigo]
        text: time\.Sleep
      - path: _test\.go$|internal/test/mqtttest/ # a test that misses an error fails at its next assertion
        linters: [errcheck, errorlint, rowserrcheck, sqlclosecheck]
      - text: \.Close` is not checked # irrelevant after reading; code that writes joins the error itself
        linters: [errcheck]
      - path: internal/sqlite/store\.go$ # prepared statements live as long as their connection
        linters: [sqlclosecheck]

formatters:
  enable: [gofmt]

issues:
  max-issues-per-linter: 0
  max-same-issues: 0
