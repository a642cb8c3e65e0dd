package record

import (
	"cmp"
	"crypto/sha256"
	"encoding/base32"
	"errors"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// A run name that is derived from other text has a readable part, a hyphen and a hash. Derived names are stored and
// sent to other nodes, so the result for a given text must never change. TestRunNamesAreStable.
const (
	runHashLength = 10 // base 32 digits, or 50 bits
	maxReadable   = 64 - 1 - runHashLength
)

// RunName returns the run name for any text, such as a device's name. A valid name is returned unchanged. Other text is
// reduced to letters, digits and hyphens, and followed by its hash, so that "lamp.1" and "lamp 1" get different runs.
func RunName(text string) string {
	if CheckName(text) == nil {
		return text
	}

	sum := sha256.Sum256([]byte(text))
	return cmp.Or(ReadableName(text), "run") + "-" +
		strings.ToLower(base32.StdEncoding.EncodeToString(sum[:])[:runHashLength])
}

// ReadableName returns the part of a derived run name that precedes the hash. It is empty if text has no usable
// character.
func ReadableName(text string) string {
	var b []byte
	for _, c := range text {
		letters, known := transliterations[unicode.ToLower(c)]
		switch {
		case c < utf8.RuneSelf && isNameByte(byte(c)):
			b = append(b, byte(c))
		case known && letters != "" && unicode.IsUpper(c):
			b = append(b, strings.ToUpper(letters[:1])+letters[1:]...)
		case known:
			b = append(b, letters...)
		case 0x300 <= c && c <= 0x36f: // a combining accent
		case len(b) > 0 && b[len(b)-1] != '-':
			b = append(b, '-')
		}
	}

	readable := strings.TrimLeft(string(b), "-") // a leading hyphen would look like a flag
	return strings.TrimRight(readable[:min(len(readable), maxReadable)], "-")
}

// CheckRunText validates the text by which a sender names a run. It may be anything that a topic could contain, except
// the reserved NodeRun. The error text is meant to follow a noun.
func CheckRunText(text string) error {
	switch {
	case text == "":
		return errors.New("is empty")
	case text == NodeRun:
		return fmt.Errorf("%q is reserved for the node", text)
	case len(text) > maxTopic:
		return fmt.Errorf("%.20q… is longer than %d bytes", text, maxTopic)
	}
	return CheckText(text)
}

// ResolveRun returns the run that a sender or an operator means by a name, which may be a device's own. Text that
// CheckRunText rejects is returned unchanged.
func ResolveRun(text string) string {
	if CheckRunText(text) != nil {
		return text
	}
	return RunName(text)
}

// transliterations maps lower-case Latin, Greek and Cyrillic letters to ASCII. It is not taken from a library, because
// an update of the library would rename runs.
var transliterations = func() map[rune]string {
	table := map[rune]string{}
	for ascii, letters := range map[string]string{
		"": "ъь", "a": "àáâãäåāăąαάа", "ae": "æ", "b": "βб", "c": "çćĉċč", "ch": "χч", "d": "ðďđδд",
		"e": "èéêëēĕėęěεέеёэє", "f": "φф", "g": "ĝğġģγгґ", "h": "ĥħх", "i": "ìíîïĩīĭįıηήιίϊиіїй",
		"j": "ĵј", "k": "ķκк", "l": "ĺļľŀłλл", "m": "μм", "n": "ñńņňνн", "o": "òóôõöøōŏőοόωώо", "oe": "œ", "p": "πп",
		"ps": "ψ", "r": "ŕŗřρр", "s": "śŝşšșσςс", "sh": "ш", "shch": "щ", "ss": "ß", "t": "ţťŧțτт", "th": "þθ",
		"ts": "ц", "u": "ùúûüũūŭůűųу", "v": "в", "w": "ŵ", "x": "ξ",
		"y": "ýÿŷυύϋы", "ya": "я", "yu": "ю", "z": "źżžζз", "zh": "ж",
	} {
		for _, c := range letters {
			table[c] = ascii
		}
	}

	return table
}()
