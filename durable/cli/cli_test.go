package cli_test

import (
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"postrider/internal/test/llmtest"
	"postrider/internal/test/mqtttest"
	"postrider/internal/test/testkit"
)

// ourCommand matches a command that is suggested under the wrong name.
var ourCommand = regexp.MustCompile(`(?m)(^|[\s(])postrider\s[a-z]+`)

func TestHelpNamesTheProgram(t *testing.T) {
	p := newProgram(t)
	listed := regexp.MustCompile(`(?m)^  ([a-z]+) {2,}[A-Z]`)

	seen := 0
	for queue := []string{""}; len(queue) > 0; queue, seen = queue[1:], seen+1 {
		help := p.want(0, queue[0]+" --help", "Usage:\n  shop"+queue[0])
		if wrong := ourCommand.FindString(help); wrong != "" {
			t.Errorf("the help of shop%s has %q", queue[0], wrong)
		}
		_, usage, _ := strings.Cut(help, "Usage:")
		for _, sub := range listed.FindAllStringSubmatch(usage, -1) {
			queue = append(queue, queue[0]+" "+sub[1])
		}
	}
	if seen < 50 {
		t.Errorf("only %d commands were found", seen)
	}

	p.want(0, "serve -h", `shop serve --broker`, `--bank-url URL +URL of the bank`)
	p.want(0, "serve --help", `This program:\n +--bank-url URL`, `POSTRIDER_|--broker`)
	p.want(0, "version", `^program +shop\npostrider +v`)
	p.want(0, "completion bash", `__start_shop shop`)
	for _, command := range []string{"init", "sdk", "demo"} {
		p.want(2, command, `^shop: shop has no command`)
	}
}

func TestHintsNameTheProgramButDataStaysAsItIs(t *testing.T) {
	p := newProgram(t)
	p.want(3, "runs ls", `^shop: `, `hint: create a database with shop dev or shop serve`)
	p.start(serve)

	p.order("o", 5)
	p.want(0, "send order o --type decision --data false")
	id := regexp.MustCompile(`(\S+) .*awaiting_approval`).FindStringSubmatch(p.await("calls ls", "awaiting_approval"))[1]
	p.want(0, "calls show "+id, `next +shop calls approve`)
	p.want(0, "doctor", `run shop calls ls`)
	p.want(0, "doctor -o json", `run postrider calls ls`)
	p.want(0, "runs pause o", `next +shop runs resume o`)

	_, out := p.run("runs", "show", "my postrider dev")
	match(t, out, `is the run for "my postrider dev".*run shop runs ls`)
	p.run("send", "order", "p", "--type", "start", "--data", `{"cents": 1, "note": "run postrider dev"}`, "--wait")
	p.want(0, "runs show p", `run postrider dev`)
}

func TestHintOfAnOutageNamesTheProgram(t *testing.T) {
	p := newProgram(t)
	p.start("serve --node n --broker tcp://" + mqtttest.Port(t))
	p.order("o", 5)

	match(t, p.await("outbox ls", "hint: the relay is not connected"), "run shop status")
}

func TestOnlyServeAndDevRunTheSetup(t *testing.T) {
	p := newProgram(t)
	p.env = []string{"POSTRIDER_BANK_URL=https://bank.test"}
	node := p.start(serve)

	p.order("o", 5)
	p.want(0, "send order o --type decision --data true")
	p.await("runs show o", "paid at https://bank.test")
	for _, command := range []string{"runs ls", "status", "replay o --bank-url x", "doctor --bank-url x", "backup b.db"} {
		if out := p.want(0, command); strings.Contains(out, "connecting") {
			t.Errorf("%s has run the set-up", command)
		}
	}
	if out := p.want(4, serve+" --listen off"); strings.Contains(out, "connecting") {
		t.Error("a second node has run the set-up")
	}

	if code := node.stop(syscall.SIGTERM); code != 0 {
		t.Errorf("exit code %d", code)
	}
	match(t, node.String(), `(?s)connecting, as postrider serve would not.*node runs.*disconnecting\n$`)

	p.want(0, `send order later --type start --data {"cents":1}`)
	p.want(1, serve+" --listen off --bank-url down", `shop: set up: the bank is down: .*\n$`)
	p.want(0, "inbox ls --run later", "pending")
}

func TestMistakesOfTheProgramAndItsFlags(t *testing.T) {
	p := newProgram(t)
	const refused = serve + " --listen off "
	p.want(2, refused+"--agent order=go:counter", "the agent order is built into this program")
	p.want(2, refused+"--tool charge=exec:true", "the tool charge is built into this program")
	p.want(2, refused+"--pure order", "the workflow order cannot be pure")
	p.want(1, "doctor --agent order=go:counter", "settings +fail +the agent order is built into")

	for _, name := range []string{"broker", "db", "all", "help", "o"} {
		p.version = "flag " + name
		p.want(2, "version", "the program's flag --"+name+" is already a flag of")
	}
	p.version = "twice"
	p.want(2, "version", "charge is declared twice")
}

func TestCommandsKnowTheBuiltInApp(t *testing.T) {
	p := newProgram(t)
	node := p.start("dev --mqtt 127.0.0.1:0 --approve charge --unattended stock --subscribe shelf/+=stock/stock")
	testkit.Eventually(t, "dev logs its banner", func() bool { return node.Count(" console=") > 0 })
	match(t, node.String(), `\./shop send order run-1 --type start --data`, "agents=order,stock ")

	p.await("status", `shelf/\+`)
	p.want(0, "status", `order +go`, `charge +go .*--approve charge +yes`, `refund +go .*declared by the app +no`)
	p.want(0, "doctor --approve charge", `app shop +ok +agents: 2, tools: 2, subscriptions: 1`, `agent stock +ok +pure handler`,
		`tool refund +ok +function of shop; needs approval;`, `stranded +ok`)
	p.want(0, "reload", `order +skipped`, "the built-in app is not reloaded")
}

func TestBuiltInAgentGetsItsConnect(t *testing.T) {
	p := newProgram(t)
	p.version = "connect"
	p.start("serve --node shop --broker off")
	p.await("runs show hello", `state +1\n`)
}

func TestBuiltInAppSharesTheNodeWithAnother(t *testing.T) {
	p := newProgram(t)
	p.addApp(`{"agents": [{"name": "order"}]}`)
	p.want(2, serve+" --listen off", "its agent order is also built into this program")
	p.addApp(`{"tools": [{"name": "charge"}]}`)
	p.want(2, serve+" --listen off", "its tool charge is also built into this program")

	p.addApp(`{"agents": [{"name": "clerk"}]}`)
	node := p.start("dev --mqtt 127.0.0.1:0")
	p.order("o", 5)
	p.addApp(`{"agents": [{"name": "clerk"}, {"name": "porter"}]}`)
	testkit.Eventually(t, "dev restarts its node", func() bool { return node.Count("node runs") == 2 })

	p.want(0, "send order o --type decision --data true")
	p.await("runs show o", "status +done")
	if node.Count("connecting") != 1 {
		t.Error("the restart has run the set-up or the cleanup")
	}
}

func TestModelCallsABuiltInTool(t *testing.T) {
	p := newProgram(t)
	model := llmtest.Start(t, llmtest.Script(llmtest.Calls("charge", `{"cents": 5}`), llmtest.Text("It is paid.")))
	file := "---\nmodel: m\nbase_url: " + model.URL + "\ntools: [charge]\n---\nHelp.\n"
	testkit.Must(t, os.WriteFile(filepath.Join(p.dir, "helper.md"), []byte(file), 0o600))
	p.start(serve + " --agent helper=llm:helper.md")

	p.want(0, `send helper h --data {"text":"Pay."}`)
	p.await("runs show h", "It is paid")
	match(t, model.Requests()[1].Body, "Charges the card", "paid at none")
}

func TestNewBinaryReportsTheRunsThatItStrands(t *testing.T) {
	for _, c := range []struct{ version, run, reason string }{
		{"mismatch", "large", `program_test.go:\d+`},
		{"state", "shelf", `Items`},
		{"removed", "large", `agent order|this agent`},
	} {
		t.Run(c.version, func(t *testing.T) {
			p := newProgram(t)
			old := p.start(serve)
			p.order("large", 500)
			p.order("small", 5)
			p.want(0, "send stock shelf --type add --data 1 --wait")
			old.stop(syscall.SIGKILL)
			p.want(0, "replay --all")

			p.version = c.version
			p.want(1, "replay --all", c.run, c.reason)
			p.want(0, "doctor", `(stranded|former agent) +warn .*(`+c.reason+`)`, `(stranded|former agent) .*`+c.run)

			node := p.start(serve)
			match(t, p.await(node.health, "stranded: the code cannot continue run "+c.run), c.reason)
			match(t, node.String(), `the code cannot continue a run.* run=`+c.run)

			if c.version == "removed" {
				p.want(0, "runs cancel small --force")
			} else {
				p.want(0, "send order small --type decision --data true")
				p.await("runs show small", "status +done")
			}
			p.want(0, "runs cancel --force "+c.run)
			p.await(node.health, "^ok")
		})
	}
}

func TestReplayComparesTheStepsOfHandlers(t *testing.T) {
	p := newProgram(t)
	p.start(serve)
	p.want(0, "send stock shelf --type add --data 1 --wait")
	p.want(0, "replay shelf")

	p.version = "values"
	p.want(1, "replay shelf", "Items", "--allow-changes")
	p.want(0, "replay --all --allow-changes")
}

func TestOperatorCannotResolveACallWithAnotherType(t *testing.T) {
	p := newProgram(t)
	p.version = "lost"
	const token = "0123456789abcdef0123456789abcdef"
	testkit.Must(t, os.WriteFile(filepath.Join(p.dir, "token"), []byte(token), 0o600))
	address := strings.TrimPrefix(p.start(serve+" --admin-token-file token").health, "health --listen ")
	p.want(0, `send order o --type start --data {"cents":5}`)
	id := regexp.MustCompile(`(\S+) .*uncertain`).FindStringSubmatch(p.await("calls ls", "uncertain"))[1]

	const reason = "the value must be of the type string"
	p.want(2, "calls resolve "+id+` --result {"paid":true}`, "result for the tool charge: "+reason)

	request, err := http.NewRequest(http.MethodPost, "http://"+address+"/v1/calls/"+id+"/resolve", strings.NewReader(`{"result":1}`))
	testkit.Must(t, err)
	request.Header = http.Header{"Authorization": {"Bearer " + token}, "Content-Type": {"application/json"}}
	response, err := http.DefaultClient.Do(request)
	testkit.Must(t, err)
	defer response.Body.Close()
	problem, _ := io.ReadAll(response.Body)
	match(t, string(problem), reason)

	p.want(0, "calls resolve "+id+` --result "paid"`)
	p.await("runs show o", "decision")
}
