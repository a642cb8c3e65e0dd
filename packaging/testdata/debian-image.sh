#!/bin/sh
# Builds a Debian machine for QEMU in the current directory: the files disk and vmlinuz. The machine cannot reach a
# mirror, so the packages that a test installs are in a repository on its disk.
# shellcheck disable=SC2016 # mmdebstrap sets $1 for its hooks
set -eu

INITRD=No mmdebstrap --variant=minbase --architectures=amd64 \
	--include=linux-image-cloud-amd64,systemd-sysv,udev,dbus,e2fsprogs,qemu-guest-agent \
	--include=apt-utils,ca-certificates,curl,mosquitto-clients,sudo,unattended-upgrades \
	--customize-hook='chroot "$1" apt-get clean' \
	--customize-hook='APT_CONFIG=$MMDEBSTRAP_APT_CONFIG apt-get install --yes --download-only mosquitto sqlite3' \
	--customize-hook='chroot "$1" sh -ec "mkdir /srv/debs; cd /srv/debs; mv /var/cache/apt/archives/*.deb ."' \
	--customize-hook='chroot "$1" systemctl enable systemd-networkd' \
	--customize-hook='chroot "$1" systemctl mask apt-daily.timer apt-daily-upgrade.timer e2scrub_reap.service' \
	bookworm root.tar

fakeroot sh -eu <<'END'
mkdir root
tar -xf root.tar --numeric-owner -C root
echo 'deb [trusted=yes] file:/srv/debs ./' >root/etc/apt/sources.list
echo '/dev/nvme0n1 / ext4 errors=remount-ro 0 1' >root/etc/fstab
echo gateway >root/etc/hostname
echo '127.0.0.1 localhost gateway' >root/etc/hosts
printf '[Match]\nType=ether\n[Network]\nAddress=10.0.2.15/24\n' >root/etc/systemd/network/lan.network
rm -f root/etc/resolv.conf
# Debian's Python is too old for the SDK. This machine's must be relocatable, as those of uv and conda-forge are.
mkdir -p root/opt/python
cp -a "$(python3 -c 'import sys; print(sys.base_prefix)')/." root/opt/python
ln -s /opt/python/bin/python3 root/usr/local/bin/python3
cp root/vmlinuz .
PATH=$PATH:/usr/sbin mke2fs -q -t ext4 -d root disk 2G
END
rm -rf root root.tar
