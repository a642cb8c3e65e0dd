# The Debian packages that the stages of .ci/run need. Debian's Python and Node.js are too old, so the machine must
# have Python 3.15 and Node.js 26 in PATH. .ci/install provides all other tools.

packages_of() {
	local broker='mosquitto mosquitto-clients'
	echo make

	case $1 in
	lint) echo "shellcheck prometheus" ;;
	race | race-rest) echo gcc libc6-dev ;;
	sdk | sdk-binary | sdk-released | guides | schemathesis | models) echo "$broker curl" ;;
	frameworks) echo "$broker curl chromium" ;;
	contract | measuring | mosquitto | nats | cloud | gateway | small-disk) echo "$broker curl" ;;
	faults) echo "$broker curl strace e2fsprogs postgresql python3-paho-mqtt python3-zstandard" ;;
	home) echo "$broker iproute2" ;;
	tunnels)
		echo "$broker curl git openssl iproute2 iptables procps systemd chromium"
		echo prometheus prometheus-alertmanager openssh-server caddy
		;;
	browser) echo "chromium nginx" ;;
	dist) echo "$broker curl systemd man-db qemu-user-static buildah" ;;
	rabbitmq) echo "$broker rabbitmq-server" ;;
	fleet | scale) echo "$broker postgresql" ;;
	systemd) echo qemu-system-x86 mmdebstrap fakeroot e2fsprogs socat ;;
	esac
}

# A program from another source counts too.
is_installed() {
	case $1 in
	libc6-dev) echo '#include <stdlib.h>' | gcc -E - ;;
	python3-paho-mqtt) /usr/bin/python3 -c 'import paho.mqtt.client' ;; # the example consumer runs on Debian's Python
	python3-zstandard) /usr/bin/python3 -c 'import zstandard' ;;
	postgresql) compgen -G '/usr/lib/postgresql/*/bin/initdb' || command -v initdb ;; # the tests start private servers
	e2fsprogs) command -v mkfs.ext4 ;;
	iproute2) command -v ip ;;
	man-db) command -v man ;;
	mosquitto-clients) command -v mosquitto_pub ;;
	openssh-server) command -v sshd ;;
	procps) command -v sysctl ;;
	prometheus) command -v promtool ;;
	qemu-system-x86) command -v qemu-system-x86_64 ;;
	qemu-user-static) command -v qemu-arm-static ;;
	systemd) command -v systemd-analyze ;;
	*) command -v "$1" ;;
	esac >/dev/null 2>&1
}

# A failure only causes a warning, so that the stages that do not need the missing packages still run.
install_debian_packages() {
	local stage package missing=() apt=(env DEBIAN_FRONTEND=noninteractive apt-get -q)
	PATH=$PATH:/usr/sbin # Debian installs mosquitto outside an ordinary user's PATH

	for package in $(for stage in $(selection); do packages_of "$stage"; done | tr ' ' '\n' | sort -u); do
		is_installed "$package" || missing+=("$package")
	done
	((${#missing[@]})) || return 0

	((EUID == 0)) || apt=(sudo "${apt[@]}")
	if command -v apt-get >/dev/null && run "${apt[@]}" update; then
		run "${apt[@]}" install -y --no-install-recommends "${missing[@]}" && return
	fi
	echo ".ci/run: some stages will fail until you install these Debian packages or their equivalents: ${missing[*]}" >&2
}
