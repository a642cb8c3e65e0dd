#!/bin/sh
# Replies with the effects that each input's data contains, and appends every step frame to frames.jsonl. The data must be
# a JSON object with at least one key. A step without an input, or with a result or a cancellation, has no effects.
# Neither has one with a plain MQTT message, a connect input or an answer from the node.
while IFS= read -r frame; do
	printf '%s\n' "$frame" >>frames.jsonl
	id=${frame#'{"id":'} id=${id%%',"tenant":'*}
	case $frame in
	*'"input":null'* | *'"type":"postrider.call.result"'* | *'"cancelled":true'*) effects='"next":"wait"}' ;;
	*'"data":{"topic":'* | *'"source":"connect"'* | *'"type":"reply.'*) effects='"next":"wait"}' ;;
	*) effects=${frame#*',"data":{'} effects=${effects%',"at":'*} ;;
	esac
	printf '{"id":%s,%s\n' "$id" "$effects"
done
