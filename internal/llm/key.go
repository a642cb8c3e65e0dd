package llm

import (
	"fmt"
	"os"
	"strings"

	"postrider/internal/secret"
)

const (
	hidden = "xxxxx"

	// minHiddenKey is the length from which a key is hidden even in a model's reply. Local servers take a word such as
	// "ollama" as their key, and hiding that would garble answers.
	minHiddenKey = 16
)

// key returns the API key, or "" if the file names none. It reads the key for each request, so that it can be rotated.
func (f *File) key() (string, error) {
	var key, source string
	switch {
	case f.KeyEnv != "":
		// The name is left out if it has lower-case letters, because it may be the key itself, pasted in by mistake.
		key, source = os.Getenv(f.KeyEnv), "api_key_env: the environment variable"
		if f.KeyEnv == strings.ToUpper(f.KeyEnv) {
			source += " " + f.KeyEnv
		}
	case f.keyFile != "":
		b, err := secret.ReadLine(f.keyFile)
		if err != nil {
			return "", fmt.Errorf("api_key_file: %w", err)
		}
		key, source = string(b), "api_key_file: "+f.keyFile
	default:
		return "", nil
	}
	switch key = strings.TrimSpace(key); {
	case key == "":
		return "", fmt.Errorf("%s is not set or is empty", source)
	case strings.ContainsFunc(key, func(r rune) bool { return r <= ' ' || r > '~' }):
		return "", fmt.Errorf("%s must hold only the key, as one word of ASCII characters", source)
	}
	return key, nil
}
