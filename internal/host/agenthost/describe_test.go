package agenthost

import (
	"os"
	"strings"
	"testing"

	"postrider/internal/test/testkit"
)

func TestDescribedCommandHasOnlyExistingProgramsAndSources(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("DIR", "shop")
	t.Setenv("KEY", "s3cret")
	testkit.Must(t, os.Mkdir("shop", 0o700))
	for _, name := range []string{"shop/app.py", "python3"} {
		testkit.Must(t, os.WriteFile(name, nil, 0o700))
	}

	for command, want := range map[string]string{
		"sh shop/app.py": "sh shop/app.py",
		"sh shop/app.py --key s3cret -ps3cret s3cret.py": "sh shop/app.py …",
		"KEY=s3cret env A='a sh b' sh -u shop/app.py":    "… sh … shop/app.py",
		"sh -c 'sh shop/app.py s3cret'":                  "sh …",
		"cd shop && exec sh app.py $KEY 2>s3cret":        "… sh app.py …",
		"sh $DIR/app.py": "sh app.py",
		"echo s3cret | ./python3 -m shop.app -m s3cret": "echo … ./python3 -m shop.app …",
		"./python3 -m $KEY":                             "./python3 …",
		"sh -m s3cret":                                  "sh …",
		"s3cret; 's3cret":                               "…",
	} {
		if got := DescribeCommand(command); got != want {
			t.Errorf("DescribeCommand(%q) = %q, want %q", command, got, want)
		}
	}
}

func FuzzDescribeCommand(f *testing.F) {
	f.Add("sh -c '", "' | cat")
	f.Add("A=", " sh")
	f.Fuzz(func(t *testing.T, before, after string) {
		const secret = "Zq81s3cret"
		if strings.Contains(before, "-m ") || strings.Contains(before+after, "..") {
			return // it may be a module, or a directory on the way to an existing file
		}
		if got := DescribeCommand(before + secret + after); strings.Contains(got, secret) {
			t.Errorf("the description is %q", got)
		}
	})
}
