# One reason a rule. A finding that is wrong is silenced where it is, by //nolint with the linter's name and a reason.
version: "2"

run:
  build-tags: [faults]

linters:
  default: none
  enable:
    - bidichk # text that reads otherwise than it compiles
    - depguard # who may know of whom, see below
    - durationcheck # a duration times a duration
    - errcheck # an ignored error is a decision: _ = says so
    - errorlint # errors are wrapped here, so == misses them
    - forbidigo # see below
    - govet
    - ineffassign
    - misspell
    - nolintlint # a silenced finding has a name and a reason
    - promlinter # names and help of metrics
    - rowserrcheck # a loop over rows that broke off looks like one that ended
    - sloglint # log lines are read by programs
    - sqlclosecheck # rows that stay open hold a snapshot, and the WAL grows
    - staticcheck
    - unconvert
    - unused
    - wastedassign

  settings:
    depguard:
      # What a package may know of. TestImportArrows holds it too, also for files of other systems; here an
      # editor shows them.
      rules:
        driver:
          list-mode: lax
          files: ["$all", "!**/internal/sqlite/*.go"]
          deny:
            - pkg: modernc.org
              desc: only internal/sqlite knows the driver
        paho:
          list-mode: lax
          files: ["$all", "!**/internal/mqtt/*.go", "!**/internal/mqtttest/*.go"]
          deny:
            - pkg: github.com/eclipse/paho.mqtt.golang
              desc: only internal/mqtt knows the client, whose defaults lose messages
        executor:
          list-mode: lax
          files: ["**/executor/**", "!$test"]
          deny:
            - pkg: postrider/relay
              desc: no broker in the execution path; node joins the two with Notify
            - pkg: postrider/internal/mqtt
              desc: no broker in the execution path
            - pkg: postrider/fold
              desc: the fold is another process
        relay:
          list-mode: lax
          files: ["**/relay/*.go", "!$test"]
          deny:
            - pkg: postrider/executor
              desc: no path back from the broker into execution
        agent:
          list-mode: strict
          files: ["**/agent/*.go", "!$test"]
          allow: [$gostd]
        pure:
          list-mode: strict
          files: ["**/internal/record/*.go", "!$test"]
          allow: [$gostd]
    errcheck:
      exclude-functions:
        - (*database/sql.Tx).Rollback # of what was only read, or is lost anyway
        - (*postrider/internal/mqtt.conn).end # returns the first reason, for those who want it
        - fmt.Fprintf # to stderr, or to a buffer
        - fmt.Fprintln
    errorlint:
      errorf-multi: true
    forbidigo:
      analyze-types: true
      forbid:
        - pattern: ^fmt\.Print.*$
          msg: output goes through the command's writers, the rest to the logger
        - pattern: ^time\.Sleep$
          msg: wait for a channel, or ask again until a deadline
        - pattern: ^log\.(Print|Fatal|Panic).*$
          pkg: ^log$
          msg: loggers are handed in; only main ends the process
        - pattern: ^os\.Exit$
          msg: only main ends the process
        - pattern: ^slog\.(Debug|Info|Warn|Error|Default|SetDefault)(Context)?$
          msg: loggers are handed in
        - pattern: ^prometheus\.(DefaultRegisterer|DefaultGatherer|MustRegister|Register)$
          msg: registries are handed in
    misspell:
      ignore-rules: [mosquitto] # a broker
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
      # Style checks that this house sees otherwise: error texts may end in what an agent printed, receivers are named by
      # what reads best, package comments are held by TestPackageComments.
      checks: ["all", "-ST1000", "-ST1003", "-ST1016", "-ST1020", "-ST1021", "-ST1022", "-QF1001", "-QF1008"]

  exclusions:
    rules:
      - path: ^main\.go$
        linters: [forbidigo]
        text: os\.Exit
      - path: ^examples/ # small programs that print and exit
        linters: [forbidigo]
      - path: _test\.go$ # test binaries that stand for other programs
        linters: [forbidigo]
        text: os\.Exit|fmt\.Print
      - source: for .*(deadline|time\.Now\(\)\.Before) # asks again until a deadline
        linters: [forbidigo]
        text: time\.Sleep
      - path: _test\.go$|internal/mqtttest/ # a test that goes on after an error fails by what it asks next
        linters: [errcheck, errorlint, rowserrcheck, sqlclosecheck]
      - text: \.Close` is not checked # closing what was only read has no outcome; who wrote joins the error
        linters: [errcheck]
      - path: internal/sqlite/store\.go$ # statements are kept as long as their connection
        linters: [sqlclosecheck]

formatters:
  enable: [gofmt]

issues:
  max-issues-per-linter: 0
  max-same-issues: 0
