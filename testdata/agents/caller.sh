#!/bin/sh
# Requests the calls that an input of type "call" has as its data, and emits the data of any other input as an event. Like
# counter.sh, it relies on the order of the request's fields.
while IFS= read -r line; do
	id=${line#'{"id":'} id=${id%%',"tenant":'*}
	input=${line#*',"input":'}
	data=${input#*',"data":'} data=${data%',"at":'*}
	case ${input%%',"data":'*} in
	*'"type":"call"') printf '{"id":%s,"calls":%s}\n' "$id" "$data" ;;
	*) printf '{"id":%s,"state":%s,"events":[{"type":"got","data":%s}]}\n' "$id" "$data" "$data" ;;
	esac
done
