#!/bin/sh
# odd.sh MODE [ARG]: a test agent that misbehaves in the way that MODE selects. With HOLD=FIFO in the environment, the agent
# and all its children keep that FIFO open for writing, so the reader sees EOF when the last of them has exited.
if [ -n "$HOLD" ]; then
	exec 9>"$HOLD"
	echo held >&9
fi

ask() { # reads a request and sets id to its ID, still JSON-quoted
	IFS= read -r line || return 1
	id=${line#'{"id":'} id=${id%%',"tenant":'*}
}
say() { printf '%s\n' "$1"; }
ok() { say '{"id":'"$id"',"events":[{"type":"pid","data":'$$'}]}'; }
serve() { while ask; do ok; done; }
hang() { say '{"log":"in flight"}'; exec sleep 1000; }

case $1 in
ok) serve ;;
once) ask && ok ;;
silent) ask && hang ;;
deaf) hang ;;
leaves) ask && ok && ask && say '{"log":"in flight"}' && cat ;; # never replies to the second request
last) ask && say '{"log":"in flight"}' && cat && ok ;; # replies only after EOF on stdin
flaky) ask && case $line in *'"attempt":1'*) hang ;; *) ok; serve ;; esac ;;
stopped) ask && say '{"log":"in flight"}' && kill -STOP $$ ;;
say) while ask; do say '{"id":'"$id,$2"'}'; done ;; # ARG: the fields that follow the ID in every reply
garbage) ask && say 'Traceback (most recent "call" last)' && ok && serve ;;
long) ask && head -c 33554433 /dev/zero | tr '\0' x && echo && serve ;;
noend) ask && printf '{"id":%s}' "$id" ;;
crash) ask && echo 'first line' >&2 && echo 'boom: it "broke"' >&2 && exit 3 ;;
banner) say 'Loading the model' && serve ;;
then) # ARG: a command to run after each reply
	while ask; do
		ok
		eval "$2"
	done
	;;
gated) # ARG: a file that must exist before the agent replies
	while ask; do
		say '{"log":"in flight"}'
		until [ -e "$2" ]; do sleep 0.1; done
		ok
	done
	;;
stale) while ask; do
	say '{"id":"other","heartbeat":true}'
	say '{"id":"other","foo":1}'
	ok
	ok
done ;;
beats) # ARG: the number of heartbeats before each reply, a quarter of a second apart
	while ask; do
		i=0
		while [ $i -lt "$2" ]; do
			i=$((i + 1))
			say '{"id":'"$id"',"heartbeat":true}'
			sleep 0.25
		done
		ok
	done
	;;
floods) # floods stdout and stderr before the first read and before each reply
	flood() {
		head -c 1000000 /dev/zero | tr '\0' e >&2
		echo >&2
		yes '{"log":"flood"}' | head -n 20000
	}
	flood
	while ask; do
		flood
		ok
	done
	;;
forks) # a grandchild that keeps the pipes open
	sleep 1000 &
	serve
	;;
forks-stubborn) # a grandchild that ignores TERM
	(trap '' TERM && say '{"log":"ignoring"}' && while :; do sleep 0.05; done) &
	serve
	;;
forks-silent)
	sleep 1000 &
	ask && hang
	;;
stubborn) # ignores EOF on stdin and SIGTERM
	trap '' TERM
	ask && ok
	say '{"log":"ignoring"}'
	while :; do sleep 0.05; done
	;;
polite) # ignores EOF on stdin, but exits on SIGTERM
	trap 'say "{\"log\":\"TERM\"}"; exit 0' TERM
	ask && ok
	while :; do sleep 0.05; done
	;;
*)
	echo "odd.sh: no mode $1" >&2
	exit 2
	;;
esac
