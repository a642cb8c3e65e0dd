#!/bin/sh
# Counts its inputs like counter.py, using only a POSIX shell. It relies on the order of the request's fields. It also relies
# on ,"tenant": never appearing inside a JSON string, where every quote is escaped with a backslash.
while IFS= read -r line; do
	id=${line#'{"id":'} id=${id%%',"tenant":'*}
	n=0
	case ${line#*',"state":'} in
	'{"n":'*) n=${line#*',"state":{"n":'} n=${n%%'}'*} ;;
	esac
	n=$((n + 1))
	printf '{"id":%s,"state":{"n":%d},"events":[{"type":"counted","data":{"n":%d}}]}\n' "$id" "$n" "$n"
done
