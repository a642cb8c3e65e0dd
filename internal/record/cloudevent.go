package record

import (
	"bytes"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"
)

// AppendCloudEvent appends an event or a command to dst as structured CloudEvents 1.0 JSON. Data is copied byte for byte,
// without surrounding whitespace; empty data is written as null. ToNode is not encoded, because the topic carries it.
// ParseCloudEvent restores any record that passes Check. Raw messages have no envelope: their data is published as it is.
//
// AppendCloudEvent allocates only to grow dst. Its output is valid JSON whenever Data is.
func (r *Record) AppendCloudEvent(dst []byte) []byte {
	dst = append(dst, `{"specversion":"1.0","id":"`...)
	dst = strconv.AppendInt(dst, r.LSN, 10)
	dst = append(dst, `","source":"/`...)
	dst = appendText(dst, r.Node)
	dst = append(dst, '/')
	dst = appendText(dst, r.Key.Tenant)
	dst = append(dst, '/')
	dst = appendText(dst, r.Key.Run)
	dst = append(dst, '/')
	dst = appendText(dst, r.Key.Branch)
	dst = appendField(dst, `","type":`, r.Type)
	dst = appendOptional(dst, `,"subject":`, r.Subject)
	dst = AppendTime(append(dst, `,"time":"`...), r.Occurred)
	dst = append(dst, `","datacontenttype":"application/json","sequence":"`...)
	dst = appendDigits(dst, r.LSN, 20)
	dst = append(dst, `","partitionkey":"`...)
	dst = appendText(dst, r.Key.Tenant)
	dst = append(dst, '/')
	dst = appendText(dst, r.Key.Run)
	dst = appendNumber(dst, `","prevlsn":"`, r.PrevLSN)
	dst = appendNumber(dst, `","branchgen":"`, r.Gen)
	dst = appendNumber(dst, `","nodeepoch":"`, r.Epoch)
	dst = appendNumber(dst, `","step":"`, r.Step)
	dst = append(dst, '"')
	dst = appendOptional(dst, `,"nodedb":`, r.DB)
	if r.Confirmed != 0 {
		dst = append(appendNumber(dst, `,"confirmedepoch":"`, r.Confirmed), '"')
	}
	dst = appendOptional(dst, `,"correlationid":`, r.Correlation)
	dst = appendOptional(dst, `,"causationid":`, r.Causation)
	dst = appendOptional(dst, `,"traceparent":`, r.Trace)
	dst = AppendTime(append(dst, `,"recordedtime":"`...), r.Recorded)
	dst = append(dst, '"')
	if r.Kind == Command {
		dst = appendField(dst, `,"toagent":`, r.ToAgent)
		dst = appendField(dst, `,"torun":`, r.ToRun)
		dst = appendField(dst, `,"inputid":`, r.InputID)
		dst = append(appendNumber(dst, `,"hops":"`, r.Hops), '"')
		dst = appendOptional(dst, `,"inputattributes":`, r.Attributes)
		if r.Expires != 0 {
			dst = append(AppendTime(append(dst, `,"expirytime":"`...), r.Expires), '"')
		}
	}
	dst = append(dst, `,"data":`...)
	data := trimSpace(r.Data)
	if len(data) == 0 {
		dst = append(dst, "null"...)
	}
	return append(append(dst, data...), '}')
}

// ParseCloudEvent parses the output of AppendCloudEvent. Attributes may appear in any order. Unknown attributes are ignored,
// and a null attribute counts as absent. Duplicate attributes are rejected, as are numbers and times in any format other
// than the one AppendCloudEvent writes. The record is a command if it has toagent, and an event otherwise. Errors name the
// attribute.
//
// The result's Data is a subslice of b, so b must not be modified while the record is in use.
func ParseCloudEvent(b []byte) (Record, error) {
	var e envelope
	if err := e.scan(b); err != nil {
		return Record{}, fmt.Errorf("parse cloudevent: %w", err)
	}
	r, err := e.record()
	if err != nil {
		return Record{}, fmt.Errorf("parse cloudevent: %w", err)
	}
	return r, nil
}

// envelope holds the top-level attributes of a CloudEvent. A nil entry in text means that the attribute is absent.
type envelope struct {
	text [aData][]byte
	data []byte
	err  error // the first error passed to fail
}

func (e *envelope) scan(b []byte) error {
	if !utf8.Valid(b) {
		return errors.New("not UTF-8")
	}
	i, more, err := firstMember(b)
	if err != nil {
		return err
	}
	var seen uint32
	var others map[string]struct{}
	for more {
		name, end, err := stringAt(b, i)
		if err != nil {
			return fmt.Errorf("attribute name: %w", err)
		}
		if i, err = skipColon(b, end); err != nil {
			return fmt.Errorf("after attribute %.40q: %w", name, err)
		}
		i = skipSpace(b, i)

		a, known := attrOf(name)
		_, duplicate := others[string(name)]
		if duplicate || known && seen&(1<<a) != 0 {
			return fmt.Errorf("attribute %.40q appears twice", name)
		}
		switch {
		case !known:
			if others == nil {
				others = make(map[string]struct{})
			}
			others[string(name)] = struct{}{}
			end, err = skipValue(b, i)
		case a == aData:
			if end, err = skipValue(b, i); err == nil {
				e.data = b[i:end:end]
			}
		case i < len(b) && b[i] == 'n':
			end, err = skipLiteral(b, i, "null")
		default:
			e.text[a], end, err = stringAt(b, i)
		}
		if err != nil {
			return fmt.Errorf("%.40s: %w", name, err)
		}
		if known {
			seen |= 1 << a
		}

		if i, more, err = nextMember(b, end); err != nil {
			return err
		}
	}
	return nil
}

// record converts a successfully scanned envelope to a Record.
func (e *envelope) record() (Record, error) {
	if v := e.required(aSpecversion); e.err == nil && string(v) != "1.0" {
		e.fail(aSpecversion, v, "is not 1.0")
	}
	if v := e.text[aDatacontenttype]; v != nil && string(v) != "application/json" {
		e.fail(aDatacontenttype, v, "is not application/json")
	}
	if e.text[aDataBase64] != nil {
		e.fail(aDataBase64, nil, "is not allowed with JSON data")
	}
	r := Record{
		Kind:        Event,
		LSN:         e.number(aID),
		Type:        string(e.required(aType)),
		Subject:     e.optional(aSubject),
		Occurred:    e.time(aTime),
		PrevLSN:     e.number(aPrevlsn),
		Gen:         e.number(aBranchgen),
		Epoch:       e.number(aNodeepoch),
		DB:          e.optional(aNodedb),
		Step:        e.number(aStep),
		Correlation: e.optional(aCorrelationid),
		Causation:   e.optional(aCausationid),
		Trace:       string(e.text[aTraceparent]), // empty counts as absent
		Recorded:    e.time(aRecordedtime),
		Data:        e.data,
	}
	if e.text[aConfirmedepoch] != nil {
		r.Confirmed = e.number(aConfirmedepoch)
	}
	var ok bool
	source := string(e.required(aSource))
	if r.Node, r.Key, ok = splitSource(source); !ok {
		e.fail(aSource, e.text[aSource], "is not /<node>/<tenant>/<run>/<branch>")
	}
	// Every id fits in 20 digits, so sequence must be the id padded with leading zeros.
	id, seq := e.text[aID], e.required(aSequence)
	if len(seq) != 20 || !bytes.HasSuffix(seq, id) || len(bytes.TrimLeft(seq[:20-len(id)], "0")) != 0 {
		e.fail(aSequence, seq, "is not the id in 20 digits")
	}
	if v := e.required(aPartitionkey); e.err == nil {
		// The partition key, <tenant>/<run>, is the part of the source between the node and the branch.
		if key := source[2+len(r.Node) : len(source)-1-len(r.Key.Branch)]; string(v) != key {
			e.fail(aPartitionkey, v, "does not match the tenant and run in source")
		}
	}
	if e.data == nil {
		e.fail(aData, nil, "is missing")
	}
	if e.text[aToagent] != nil {
		r.Kind = Command
		r.ToAgent = string(e.required(aToagent))
		r.ToRun = string(e.required(aTorun))
		r.InputID = string(e.required(aInputid))
		r.Hops = e.number(aHops)
		r.Attributes = e.optional(aInputattributes)
		if e.text[aExpirytime] != nil {
			if r.Expires = e.time(aExpirytime); r.Expires == 0 {
				e.fail(aExpirytime, e.text[aExpirytime], "is reserved to mean no expiry")
			}
		}
	} else {
		for _, a := range [...]attr{aTorun, aInputid, aHops, aExpirytime, aInputattributes} {
			if e.text[a] != nil {
				e.fail(a, nil, "requires toagent")
			}
		}
	}
	if e.err != nil {
		return Record{}, e.err
	}
	return r, r.checkFields()
}

func splitSource(s string) (node string, key BranchKey, ok bool) {
	rest, ok1 := strings.CutPrefix(s, "/")
	node, rest, ok2 := strings.Cut(rest, "/")
	tenant, rest, ok3 := strings.Cut(rest, "/")
	run, branch, ok4 := strings.Cut(rest, "/")
	return node, BranchKey{Tenant: tenant, Run: run, Branch: branch}, ok1 && ok2 && ok3 && ok4
}

func (e *envelope) fail(a attr, v []byte, what string) {
	switch {
	case e.err != nil:
	case v == nil:
		e.err = fmt.Errorf("%s %s", attrNames[a], what)
	default:
		e.err = fmt.Errorf("%s %.40q %s", attrNames[a], v, what)
	}
}

func (e *envelope) required(a attr) []byte {
	v := e.text[a]
	if v == nil {
		e.fail(a, nil, "is missing")
	} else if len(v) == 0 {
		e.fail(a, nil, "is empty")
	}
	return v
}

func (e *envelope) optional(a attr) string {
	v := e.text[a]
	if v != nil && len(v) == 0 {
		e.fail(a, nil, "is empty")
	}
	return string(v)
}

func (e *envelope) number(a attr) int64 {
	v := e.required(a)
	n, ok := parseDecimal(v)
	if !ok {
		e.fail(a, v, "is not a decimal number without leading zeros")
	}
	return n
}

func (e *envelope) time(a attr) int64 {
	v := e.required(a)
	us, ok := parseTime(v)
	if !ok {
		e.fail(a, v, "is not a time such as 2006-01-02T15:04:05.000000Z")
	}
	return us
}
