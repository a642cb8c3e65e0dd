package agenthost

import (
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// sourceExtensions identify code. Other files that a command names may be data that the agent writes in every step.
var sourceExtensions = []string{".py", ".js", ".mjs", ".cjs", ".ts", ".mts", ".cts", ".go", ".sh", ".bash", ".rb", ".pl", ".php", ".lua",
	".java", ".jar", ".exs", ".jl", ".R", ".tcl"}

// interpreter matches the programs whose first operand is code, whatever its name.
var interpreter = regexp.MustCompile(`^(python[\d.]*|node|bun|deno|go|(ba|da|z)?sh|ruby|perl|php|lua[\d.]*)$`)

// shellCommandFlag matches a shell's -c, alone or after other flags.
var shellCommandFlag = regexp.MustCompile(`^-[a-z]*c$`)

// skippedDirs hold dependencies or generated files.
var skippedDirs = []string{"node_modules", "vendor", "venv", "testdata", "__pycache__"}

// maxSourceDirs bounds the search in a directory tree, which is repeated before every step.
const maxSourceDirs = 64

// findSources returns the files that hold the code of the given simple commands, when they start in dir.
func findSources(dir string, commands [][]string) (files []string) {
	for _, words := range commands {
		for len(words) > 0 && (words[0] == "exec" || words[0] == "env" || strings.Contains(words[0], "=")) {
			words = words[1:]
		}
		switch {
		case len(words) > 1 && words[0] == "cd":
			dir = inDir(dir, words[len(words)-1])
		case len(words) > 0:
			files = append(files, commandSources(dir, words)...)
		}
	}
	return files
}

// commandSources returns the code of one simple command.
func commandSources(dir string, words []string) (files []string) {
	program := ""      // the last interpreter that was named; a wrapper such as "uv run" may precede it
	wantsCode := false // that interpreter's first operand is still to come
	for i := 0; i < len(words); i++ {
		word, next := words[i], ""
		if i+1 < len(words) {
			next = words[i+1]
		}

		var found []string
		switch path := inDir(dir, word); {
		case !wantsCode && files == nil && interpreter.MatchString(filepath.Base(word)):
			program, wantsCode = filepath.Base(word), true
		case wantsCode && word == "run":
		case wantsCode && program == "go" && word == "-C":
			dir = inDir(dir, next)
			i++
		case wantsCode && program == "go" && strings.HasPrefix(word, "-C="):
			dir = inDir(dir, word[len("-C="):])
		case wantsCode && strings.HasSuffix(program, "sh") && shellCommandFlag.MatchString(word):
			return append(files, findSources(dir, splitCommand(next))...)
		case wantsCode && strings.HasPrefix(program, "python") && word == "-m":
			module, _, _ := strings.Cut(next, ".")
			found = append(fileSources(inDir(dir, module+".py")), treeSources(inDir(dir, module))...)
			wantsCode = false
		case wantsCode && (word == "-c" || word == "-e" && !strings.HasSuffix(program, "sh")): // the code is in the command
			wantsCode = false
		case wantsCode && strings.HasPrefix(word, "-"):
		case wantsCode:
			found = append(fileSources(path), treeSources(path)...)
			if found == nil && program == "node" {
				found = fileSources(path + ".js")
			}
			// A word after a flag may be the flag's value. Any other word is the code, even if it is missing or installed elsewhere.
			wantsCode = found == nil && !isSource(word) && strings.HasPrefix(words[i-1], "-")
		case isSource(word), i == 0 && strings.Contains(word, "/"):
			found = fileSources(path)
		}

		files = append(files, found...)
	}
	return files
}

// isSource reports whether a file is named like code. Hidden files include the lock files of editors.
func isSource(path string) bool {
	return slices.Contains(sourceExtensions, filepath.Ext(path)) && !strings.HasPrefix(filepath.Base(path), ".")
}

// fileSources returns a regular file and the source files in its language that it may import: those beside it, and
// those in the subdirectories that its imports name.
func fileSources(path string) []string {
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
		return nil
	}
	files := []string{path}
	if isSource(path) {
		dir := filepath.Dir(path)
		entries, _ := os.ReadDir(dir) // the file itself is enough
		for _, entry := range entries {
			if name := entry.Name(); language(name) == language(path) && isSource(name) && name != filepath.Base(path) {
				files = append(files, filepath.Join(dir, name))
			}
		}
		files = append(files, importedTrees(path, entries)...)
	}
	return files
}

// localImport matches the first part of what a Python file imports, and of a relative path that a JavaScript file does.
var localImport = regexp.MustCompile(`(?m)^[ \t]*(?:from|import)[ \t]+(\w+)|(?:from|import|require)[ \t(]*["']\./([\w.-]+)`)

// importedTrees returns the sources in those directories among a file's siblings that it imports from. Other directories
// may hold code that the agent itself writes.
func importedTrees(path string, siblings []os.DirEntry) (files []string) {
	if !slices.ContainsFunc(siblings, os.DirEntry.IsDir) || language(path) != ".py" && language(path) != ".js" {
		return nil
	}

	var imported []string
	for _, match := range localImport.FindAllSubmatch(readStart(path, 16<<10), -1) {
		imported = append(imported, string(match[1])+string(match[2]))
	}
	for _, entry := range siblings {
		if name := entry.Name(); slices.Contains(imported, name) && !slices.Contains(skippedDirs, name) {
			files = append(files, treeSources(filepath.Join(filepath.Dir(path), name))...)
		}
	}
	return slices.DeleteFunc(files, func(file string) bool { return language(file) != language(path) })
}

// relativeImport matches a relative path that a JavaScript file imports.
var relativeImport = regexp.MustCompile(`(?:from|import|require)[\s(]*["'](\.\.?/[^"'\n]*)["']`)

// maxImported bounds the files that importedScripts returns.
const maxImported = 1000

// importedScripts returns the files that the JavaScript files among roots import by a relative path, directly or not.
// It is too slow to repeat before every step.
func importedScripts(roots []string) []string {
	files := slices.DeleteFunc(slices.Clone(roots), func(path string) bool { return language(path) != ".js" })
	first := len(files)
	for i := 0; i < len(files) && len(files)-first < maxImported; i++ {
		for _, match := range relativeImport.FindAllSubmatch(readStart(files[i], 1<<20), -1) {
			path := resolveScript(filepath.Join(filepath.Dir(files[i]), string(match[1])))
			if path != "" && !slices.Contains(files, path) {
				files = append(files, path)
			}
		}
	}
	return files[first:]
}

// resolveScript returns the file that an import means, or "". The path may lack its extension, name a directory, or end
// in .js for a TypeScript file.
func resolveScript(path string) string {
	candidates := []string{path}
	for _, stem := range []string{path, strings.TrimSuffix(path, filepath.Ext(path)), filepath.Join(path, "index")} {
		for _, ext := range []string{".js", ".mjs", ".cjs", ".ts", ".mts", ".cts"} {
			candidates = append(candidates, stem+ext)
		}
	}

	for _, file := range candidates {
		if info, err := os.Stat(file); err == nil && info.Mode().IsRegular() && language(file) == ".js" {
			return file
		}
	}
	return ""
}

// readStart returns at most limit bytes of a file. A bundle may have megabytes.
func readStart(path string, limit int64) []byte {
	f, err := os.Open(path)
	if err != nil {
		return nil // the agent cannot read it either
	}
	defer f.Close()

	start, _ := io.ReadAll(io.LimitReader(f, limit))
	return start
}

// language returns a file's extension, or .js for all those that can import each other.
func language(path string) string {
	ext := filepath.Ext(path)
	if slices.Contains([]string{".mjs", ".cjs", ".ts", ".mts", ".cts"}, ext) {
		return ".js"
	}
	return ext
}

// treeSources returns the source files in and below a directory, breadth first. An update replaces a copy of the SDK as a
// whole, so its top level stands for its folders, which would use up maxSourceDirs.
func treeSources(root string) (files []string) {
	if info, err := os.Stat(root); err != nil || !info.IsDir() {
		return nil
	}
	dirs := []string{root}
	for i := 0; i < min(len(dirs), maxSourceDirs); i++ {
		entries, _ := os.ReadDir(dirs[i]) // the agent cannot read it either
		isSDK := slices.ContainsFunc(entries, func(e os.DirEntry) bool { return e.Name() == "postrider-sdk.json" })
		for _, entry := range entries {
			switch name := entry.Name(); {
			case !entry.IsDir() && (isSource(name) || name == "go.mod"):
				files = append(files, filepath.Join(dirs[i], name))
			case entry.IsDir() && !isSDK && !strings.HasPrefix(name, ".") && !slices.Contains(skippedDirs, name):
				dirs = append(dirs, filepath.Join(dirs[i], name))
			}
		}
	}
	return files
}
