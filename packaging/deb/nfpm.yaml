# The deb package. The paths are relative to the directory that writeDeb prepares.
name: postrider
arch: ${ARCH}
version: ${VERSION}
version_schema: none
section: net
priority: optional
maintainer: ${MAINTAINER}
description: |
  runtime for durable agents at the edge
  Postrider stores every step of an agent in SQLite and publishes the results
  over MQTT, even after a crash or days without a network.
depends: [passwd]
recommends: [ca-certificates]
suggests: [mosquitto, python3]
umask: 0o022
contents:
  - {src: postrider, dst: /usr/bin/postrider}
  - {src: doc, dst: /usr/share/doc/postrider, type: tree}
  - {src: man, dst: /usr/share/man/man1, type: tree}
  - {src: completions/postrider.bash, dst: /usr/share/bash-completion/completions/postrider}
  - {src: completions/postrider.zsh, dst: /usr/share/zsh/vendor-completions/_postrider}
  - {src: completions/postrider.fish, dst: /usr/share/fish/vendor_completions.d/postrider.fish}
  - {src: doc/packaging/prometheus/alerts.yml, dst: /usr/share/postrider/prometheus/alerts.yml}
  - {src: doc/examples/mosquitto, dst: /usr/share/postrider/mosquitto, type: tree}
  - {src: doc/packaging/grafana/dashboard.json, dst: /usr/share/postrider/grafana/dashboard.json}
  - {src: doc/packaging/systemd/postrider.service, dst: /lib/systemd/system/postrider.service}
  - {src: doc/packaging/systemd/postrider-fold.service, dst: /lib/systemd/system/postrider-fold.service}
  - {src: doc/packaging/systemd/postrider-backup.service, dst: /lib/systemd/system/postrider-backup.service}
  - {src: doc/packaging/systemd/postrider-backup.timer, dst: /lib/systemd/system/postrider-backup.timer}
  # postinst copies these to /etc/postrider. As conffiles, they would stop an upgrade with a question once edited.
  - {src: doc/packaging/systemd/node.env, dst: /usr/share/postrider/systemd/node.env}
  - {src: doc/packaging/systemd/fold.env, dst: /usr/share/postrider/systemd/fold.env}
  - {dst: /etc/postrider, type: dir, file_info: {mode: 0o755}}
scripts:
  postinstall: deb/postinst
  preremove: deb/prerm
  postremove: deb/postrm
