package main

import (
	"errors"
	"os"
	"path"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"postrider/internal/cli"
)

func TestPackagedManualHasEveryLinkedFile(t *testing.T) {
	t.Parallel()
	manual, err := readManual("..")
	if err != nil {
		t.Fatal(err)
	}
	present := map[string]bool{}
	for name := range manual {
		present[name], present[path.Dir(name)] = true, true
	}
	code := regexp.MustCompile("(?s:```.*?```)|`[^`\n]*`") // in which a generic call of Go looks like a link
	links := 0
	for name, text := range manual {
		if path.Ext(name) != ".md" {
			continue
		}
		for _, m := range regexp.MustCompile(`\]\(([^)#:]+)[)#]`).FindAllSubmatch(code.ReplaceAll(text, nil), -1) {
			if links++; !present[path.Join(path.Dir(name), string(m[1]))] {
				t.Errorf("%s links to %s, which manualPaths lacks", name, m[1])
			}
		}
	}
	if links == 0 {
		t.Error("found no links")
	}
}

func TestManPagesListEveryFlagAndCommand(t *testing.T) {
	pages, err := manPages("1.2.3", time.Unix(0, 0))
	if err != nil {
		t.Fatal(err)
	}
	for queue := []*cobra.Command{cli.Commands()}; len(queue) > 0; queue = append(queue[1:], queue[0].Commands()...) {
		c := queue[0]
		page := string(pages["man/"+pageName(c)+".1"])
		requireItem := func(term string) {
			if !regexp.MustCompile(`\.TP\n\\fB(\\-\w, )?` + regexp.QuoteMeta(roff(term)) + `( \S+)?\\fR\n\S`).MatchString(page) {
				t.Errorf("the page of %s has no item %s", c.CommandPath(), term)
			}
		}
		c.LocalFlags().VisitAll(func(f *pflag.Flag) {
			if !f.Hidden {
				requireItem("--" + f.Name)
			}
		})
		for _, sub := range c.Commands() {
			requireItem(sub.Name())
		}
	}
}

func TestRoffKeepsTextLiteral(t *testing.T) {
	t.Parallel()
	if got, want := roff(".fold.db --a \\\n.x\n'y'…"), "\\&.fold.db \\-\\-a \\e\n\\&.x\n\\(aqy\\(aq\\[u2026]"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// setting matches an assignment in an environment file, which may be commented out and may have several lines.
var setting = regexp.MustCompile(`(?m)^(#?)POSTRIDER_(\w+)=("[^"]*"|.*)$`)

func TestEnvironmentFilesSuggestValidFlags(t *testing.T) {
	for file, command := range map[string]string{"systemd/node.env": "serve", "systemd/fold.env": "fold"} {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		c, _, _ := cli.Commands().Find([]string{command})
		for _, m := range setting.FindAllStringSubmatch(string(text), -1) {
			if m[1] == "" {
				t.Errorf("%s: %s is not commented out", file, m[2])
			}
			if strings.HasPrefix(m[2], "BACKUP_") { // see TestBackupUnitHasTheSettingsOfTheNode
				continue
			}
			for value := range strings.SplitSeq(strings.Trim(m[3], `"`), "\n#") {
				if err := c.Flags().Set(strings.ToLower(strings.ReplaceAll(m[2], "_", "-")), value); err != nil {
					t.Errorf("%s: %v", file, err)
				}
			}
		}
		if !c.Flags().Changed("keep-for") {
			t.Errorf("%s recommends no retention", file)
		}
	}
}

func TestBackupUnitHasTheSettingsOfTheNode(t *testing.T) {
	unit, err := os.ReadFile("systemd/postrider-backup.service")
	settings, settingsErr := os.ReadFile("systemd/node.env")
	if err = errors.Join(err, settingsErr); err != nil {
		t.Fatal(err)
	}

	values := map[string]string{}
	for _, m := range setting.FindAllStringSubmatch(string(settings), -1) {
		values["POSTRIDER_"+m[2]] = m[3]
	}
	for _, m := range regexp.MustCompile(`(?m)^Environment=(POSTRIDER_BACKUP_\w+)=(.*)$`).FindAllStringSubmatch(string(unit), -1) {
		if values[m[1]] != m[2] {
			t.Errorf("%s is %s by default, but node.env says %s", m[1], m[2], values[m[1]])
		}
	}

	line := regexp.MustCompile(`(?m)^ExecStart=postrider (.*)$`).FindStringSubmatch(string(unit))[1]
	c, flags, err := cli.Commands().Find(strings.Fields(os.Expand(line, func(name string) string { return values[name] })))
	if err != nil || c.Name() != "backup" || c.ParseFlags(flags) != nil || c.Flags().Arg(0) != values["POSTRIDER_BACKUP_DIR"] {
		t.Errorf("%s is not a valid backup command", line)
	}
}

// SIGHUP stops a node, so the unit must not use it for a reload.
func TestUnitReloadsWithTheCommand(t *testing.T) {
	unit, err := os.ReadFile("systemd/postrider.service")
	if err != nil {
		t.Fatal(err)
	}
	line := regexp.MustCompile(`(?m)^ExecReload=postrider (.*)$`).FindSubmatch(unit)
	if line == nil {
		t.Fatal("no ExecReload runs postrider")
	}

	c, flags, err := cli.Commands().Find(strings.Fields(string(line[1])))
	if err != nil || c.Name() != "reload" || c.ParseFlags(flags) != nil {
		t.Errorf("%s is not a valid reload command", line[0])
	}
}

func TestToolsMayOpenTheSocketsOfDevices(t *testing.T) {
	unit, err := os.ReadFile("systemd/postrider.service")
	if err != nil {
		t.Fatal(err)
	}

	allowed := regexp.MustCompile(`(?m)^RestrictAddressFamilies=AF_.*$`).Find(unit)
	for _, family := range []string{"AF_NETLINK", "AF_CAN", "AF_BLUETOOTH"} {
		if !strings.Contains(string(allowed), family) {
			t.Errorf("%s is not in %q", family, allowed)
		}
	}
}

func TestUnitFollowsMosquittoAndOnlyReadsTheClock(t *testing.T) {
	unit, err := os.ReadFile("systemd/postrider.service")
	if err != nil {
		t.Fatal(err)
	}

	for line, want := range map[string]bool{
		`After=.*mosquitto\.service`:           true,
		`(Requires|Requisite|BindsTo|PartOf)=`: false,
		`Wants=.*(\.service|\.target)`:         false,
		`Wants=postrider-backup\.timer$`:       true,
		`SystemCallFilter=adjtimex`:            true,
		`SystemCallFilter=.*(@clock|settime)`:  false,
		`ProtectClock=`:                        false,
		`CapabilityBoundingSet=$`:              true,
		`\w+=.*CAP_SYS_TIME`:                   false,
	} {
		if got := regexp.MustCompile("(?m)^" + line).Match(unit); got != want {
			t.Errorf("a line matches %s: %t, want %t", line, got, want)
		}
	}
}

// The packages must admit the versions that the adapters are tested with, and the two manifests for npm must agree.
func TestPackagesDeclareTheTestedFrameworks(t *testing.T) {
	read := func(name string) string {
		text, err := os.ReadFile("../" + name)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}

	metadata, err := wheelMetadata("../"+pythonSDK+"/pyproject.toml", cli.Version)
	requirements := regexp.MustCompile(`Requires-Dist: ([\w-]+)\S*~=(\S+); extra == `).FindAllStringSubmatch(string(metadata), -1)
	if err != nil || len(requirements) != 2 {
		t.Fatalf("%v:\n%s", err, metadata)
	}
	for _, r := range requirements {
		if !strings.Contains(read(".ci/frameworks/requirements.txt"), r[1]+"=="+r[2]+"\n") {
			t.Errorf("the tests do not use %s %s", r[1], r[2])
		}
	}

	major := regexp.MustCompile(`"ai": "(\d+)\.`).FindStringSubmatch(read(".ci/frameworks/package.json"))[1]
	if !strings.Contains(read(javaScriptSDK+"/lib/adapters/version.js"), `startsWith("`+major+`.")`) {
		t.Errorf("the adapter does not require version %s of ai, which the tests use", major)
	}

	for _, manifest := range []string{"package.json", javaScriptSDK + "/package.json"} {
		for _, field := range []string{`"version": "` + cli.Version + `"`, `"ai": "*"`, `"ai": { "optional": true }`} {
			if !strings.Contains(read(manifest), field) {
				t.Errorf("%s lacks %s", manifest, field)
			}
		}
	}
}
