#!/bin/sh
# An app without an SDK. Its agents are agent.sh, and each of its tools has one kind of outcome. It appends every MCP
# request to mcp.jsonl. The files declaration.json and tools.json replace its declaration and its list of tools.
declaration='{"version":1,"files":[],
"agents":[{"name":"a","kind":"handler","pure":true},{"name":"flow","kind":"workflow"}],
"subscriptions":[{"filter":"hall/+","agent":"a","run":"{1}"}],
"schedules":[{"spec":"@every 1000h","agent":"a","run":"clock"}]}'
[ ! -e declaration.json ] || declaration=$(cat declaration.json)
tool='"description":"d","inputSchema":{"type":"object"}'
content='"content":[{"type":"text","text":"{\"eur\":12.50}"}]'

while IFS= read -r line; do
	case $line in
	*'"method":"initialize"'*)
		version=${line#*'"protocolVersion":"'}
		result='"protocolVersion":"'${version%%'"'*}'","capabilities":{"tools":{}},
			"serverInfo":{"name":"app","version":"1"},"_meta":{"postrider/app":'$declaration'}'
		;;
	*'"method":"tools/list"'*)
		result='"tools":[{"name":"succeed",'$tool',"_meta":{"postrider/idempotent":true}},{"name":"fail",'$tool'},
			{"name":"lose",'$tool'},{"name":"guarded",'$tool',"_meta":{"postrider/approve":true}}]'
		[ ! -e tools.json ] || result='"tools":'$(cat tools.json)
		;;
	*'"method":"tools/call"'*'"name":"fail"'*) result=$content',"isError":true' ;;
	*'"method":"tools/call"'*'"name":"lose"'*) result=$content',"isError":true,"_meta":{"postrider/uncertain":true}' ;;
	*'"method":"tools/call"'*'"name":"lost"'*) result=$content',"isError":true,"_meta":{"postrider/final":true}' ;;
	*'"method":"tools/call"'*) result=$content',"_meta":{"postrider/json":true}' ;;
	*'"method":"notifications/'*) continue ;;
	*'"jsonrpc"'*) result= ;;
	*)
		printf '%s\n' "$line" | agent.sh
		continue
		;;
	esac

	printf '%s\n' "$line" >>mcp.jsonl
	env | grep -E '^(POSTRIDER_HOSTED|PYTHONHASHSEED)=' >>app.env
	id=${line#*'"id":'}
	printf '{"jsonrpc":"2.0","id":%s,"result":{%s}}' "${id%%[,\}]*}" "$result" | tr -d '\n'
	echo
done
