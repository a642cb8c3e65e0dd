package value_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"math/big"
	"math/rand/v2"
	"net/netip"
	"reflect"
	"strings"
	"testing"
	"time"

	"postrider/durable/internal/value"
)

// reflect.StructOf cannot create methods, so the types that have some are declared here.
type (
	stamped struct {
		time.Time
		Cents int
	}
	deeplyStamped struct{ stamped }

	// ownStamped embeds a type with JSON methods too, but has its own.
	ownStamped struct {
		time.Time
		Cents int
	}
	stampedJSON struct {
		At    time.Time
		Cents int
	}

	// twoMethods has no JSON method, because both of its fields offer one.
	twoMethods struct {
		time.Time
		*big.Int
	}

	// Defaulted lends withDefaults a method that decodes only a part of it.
	Defaulted    struct{ Retries int }
	withDefaults struct {
		Defaulted
		Cents int
	}

	// masked can be encoded, but not decoded.
	masked string
)

func (s ownStamped) MarshalJSON() ([]byte, error) {
	return json.Marshal(stampedJSON{s.UTC(), s.Cents})
}

func (s *ownStamped) UnmarshalJSON(b []byte) error {
	var j stampedJSON
	err := json.Unmarshal(b, &j)
	*s = ownStamped{j.At, j.Cents}
	return err
}

func (d *Defaulted) UnmarshalJSON(b []byte) error {
	type plain Defaulted
	return json.Unmarshal(b, (*plain)(d))
}

func (m masked) MarshalText() ([]byte, error) { return bytes.Repeat([]byte("*"), len(m)), nil }

// generator creates types and values. Its names are few, so that they often collide.
type generator struct{ *rand.Rand }

func pick[T any](g generator, choices ...T) T { return choices[g.IntN(len(choices))] }

// rarely keeps most values free of a loss.
func rarely[T any](g generator, usual, rare T) T { return pick(g, usual, usual, usual, usual, rare) }

func (g generator) integer() int64 {
	return rarely(g, pick[int64](g, 0, 1, -7, 1200, 1<<53), pick[int64](g, 1<<53+1, 1<<60, 1152921504606847000, 1e18, math.MinInt64))
}

func (g generator) text() string {
	return rarely(g, pick(g, "", "a", "A", "<é\u2028\x00>", "\ufffd", `"\`), pick(g, "\xff", "K\xc3"))
}

func (g generator) instant() time.Time {
	at := time.Unix(1_900_000_000, g.Int64N(2)).In(pick(g, time.UTC, time.FixedZone("CET", 3600), time.FixedZone("", -12600)))
	return pick(g, at, time.Time{})
}

// leaf returns a value whose type is not generated.
func (g generator) leaf(i int) any {
	cents := rarely(g, 0, 5)
	return []any{
		g.integer(), uint64(g.integer()), int8(g.integer()), pick(g, 0, 0.1, 1e20, 1<<60), float32(0.1), g.IntN(2) == 0,
		g.text(), g.text(), []byte(g.text()), time.Duration(g.integer()), json.Number(fmt.Sprint(g.integer())),
		pick(g, json.RawMessage(`{"a":1,"a":2}`), json.RawMessage(`"\ud800"`), json.RawMessage(`18446744073709551615`)),
		rarely(g, g.instant(), time.Date(1890, 1, 1, 0, 0, 0, 0, time.FixedZone("LMT", 3208))),
		*big.NewInt(g.integer()), netip.MustParseAddr("::1"), masked(rarely(g, "", "key")),
		stamped{g.instant(), cents}, deeplyStamped{stamped{g.instant(), cents}}, ownStamped{g.instant(), 5},
		twoMethods{Time: rarely(g, time.Time{}, g.instant())}, withDefaults{Defaulted{3}, cents},
	}[i]
}

var leafIndex = map[reflect.Type]int{}

const leafKinds = 21

func (g generator) typ(depth int) reflect.Type {
	switch choice := g.IntN(12); {
	case depth == 0 || choice < 3:
		i := g.IntN(leafKinds)
		t := reflect.TypeOf(g.leaf(i))
		leafIndex[t] = i
		return t
	case choice == 3:
		return reflect.TypeFor[any]()
	case choice == 4:
		return reflect.PointerTo(g.typ(depth - 1))
	case choice == 5:
		return reflect.SliceOf(g.typ(depth - 1))
	case choice == 6:
		return reflect.ArrayOf(g.IntN(3), g.typ(depth-1))
	case choice == 7:
		return reflect.MapOf(pick(g, reflect.TypeFor[string](), reflect.TypeFor[int64]()), g.typ(depth-1))
	}
	return g.structType(depth)
}

func (g generator) structType(depth int) reflect.Type {
	var fields []reflect.StructField
	for _, i := range g.Perm(4)[:1+g.IntN(3)] {
		f := reflect.StructField{Name: []string{"ID", "Id", "T", "Cents"}[i]}
		if f.Anonymous = depth > 1 && g.IntN(4) == 0; f.Anonymous {
			f.Type = g.structType(depth - 1)
		} else {
			f.Type = g.typ(depth - 1)
			name, option := pick(g, "", "", "", "ID", "t", "charge_id"), pick(g, "", "", ",omitempty", ",omitzero", ",string")
			if f.Type.Kind() == reflect.Pointer && option == ",omitzero" { // that declares a zero time to be nil
				option = ""
			}
			f.Tag = reflect.StructTag(`json:"` + name + option + `"`)
		}
		fields = append(fields, f)
	}
	return reflect.StructOf(fields)
}

func (g generator) value(t reflect.Type) reflect.Value {
	v := reflect.New(t).Elem()
	if i, isLeaf := leafIndex[t]; isLeaf {
		v.Set(reflect.ValueOf(g.leaf(i)))
		return v
	}
	if value.HasNil(t) && g.IntN(5) == 0 {
		return v
	}

	switch t.Kind() {
	case reflect.Interface:
		v.Set(reflect.ValueOf(g.dynamic(2)))
	case reflect.Pointer:
		v.Set(g.value(t.Elem()).Addr())
	case reflect.Map:
		v.Set(reflect.MakeMap(t))
		for range g.IntN(3) {
			v.SetMapIndex(reflect.ValueOf(g.leaf(map[bool]int{true: 6}[t.Key().Kind() == reflect.String])), g.value(t.Elem()))
		}
	case reflect.Struct:
		for f, field := range v.Fields() {
			field.Set(g.value(f.Type))
		}
	default:
		if t.Kind() == reflect.Slice {
			length := g.IntN(3)
			v.Set(reflect.MakeSlice(t, length, length))
		}
		for _, item := range v.Seq2() {
			item.Set(g.value(t.Elem()))
		}
	}
	return v
}

// dynamic returns a value for an any.
func (g generator) dynamic(depth int) any {
	if depth == 0 {
		return g.leaf(pick(g, 0, 1, 3, 5, 6))
	}
	return pick[any](g, g.dynamic(0), []any{g.dynamic(depth - 1)}, map[string]any{g.text(): g.dynamic(depth - 1)})
}

// same reports whether got is what was sent. An empty list or map may become nil, and an integer in an any may become a
// float64 that has its value and its digits.
func same(sent, got reflect.Value) bool {
	if sent.Type() == reflect.TypeFor[time.Time]() {
		return sent.Interface().(time.Time).Equal(got.Interface().(time.Time))
	}
	if sent.Type() == reflect.TypeFor[big.Int]() {
		return new(sent.Interface().(big.Int)).Cmp(new(got.Interface().(big.Int))) == 0
	}
	if (sent.CanInt() || sent.CanUint()) && got.CanFloat() {
		digits := fmt.Sprint(sent)
		return fmt.Sprintf("%.0f", got.Float()) == digits && string(value.MustEncode(got.Float())) == digits
	}

	isSame := true
	switch kind := sent.Kind(); {
	case sent.Type() != got.Type():
		return false
	case kind == reflect.Pointer || kind == reflect.Interface:
		return sent.IsNil() == got.IsNil() && (sent.IsNil() || same(sent.Elem(), got.Elem()))
	case kind == reflect.Struct && sent.Type() != reflect.TypeFor[netip.Addr]():
		for i := range sent.NumField() {
			isSame = isSame && same(sent.Field(i), got.Field(i))
		}
	case kind == reflect.Map:
		isSame = sent.Len() == got.Len()
		for key, item := range sent.Seq2() {
			isSame = isSame && got.MapIndex(key).IsValid() && same(item, got.MapIndex(key))
		}
	case kind == reflect.Slice || kind == reflect.Array:
		isSame = sent.Len() == got.Len()
		for i := range sent.Len() {
			isSame = isSame && same(sent.Index(i), got.Index(i))
		}
	default:
		return sent.Equal(got)
	}
	return isSame
}

// plainJSON returns what encoding/json alone writes, and whether it reads the same value from that.
func plainJSON(v reflect.Value) (data []byte, isWhole bool) {
	var b bytes.Buffer
	encoder := json.NewEncoder(&b)
	encoder.SetEscapeHTML(false)
	got := reflect.New(v.Type())
	isWhole = encoder.Encode(v.Addr().Interface()) == nil && json.Unmarshal(b.Bytes(), got.Interface()) == nil
	return bytes.TrimSpace(b.Bytes()), isWhole && same(v, got.Elem())
}

// eachValue calls f with the same generated values in every run.
func eachValue(f func(v reflect.Value)) {
	g := generator{rand.New(rand.NewPCG(1, 2))}
	for range 1500 {
		if t := g.typ(3); value.Check(t) == nil {
			for range 4 {
				f(g.value(t))
			}
		}
	}
}

func TestValueArrivesWholeOrIsRefused(t *testing.T) {
	accepted, refused := 0, 0
	eachValue(func(v reflect.Value) {
		plain, wasWhole := plainJSON(v)
		data, err := value.EncodeFor(v.Interface(), v.Type())
		switch {
		case wasWhole && (err != nil || !bytes.Equal(data, plain)):
			t.Fatalf("%#v passes whole as %s, but gives %s, %v", v, plain, data, err)
		case err != nil && (!value.IsLoss(err) || !json.Valid(data)):
			t.Fatalf("%#v: a replay needs its JSON, but gets %s, %v", v, data, err)
		case err != nil:
			refused++
			return
		}

		accepted++
		for _, decode := range []func([]byte, any) error{value.Decode, value.DecodeNew} {
			got := reflect.New(v.Type())
			if err := decode(data, got.Interface()); err != nil || !same(v, got.Elem()) {
				t.Fatalf("%#v is sent as %s, and arrives as %#v, %v", v, data, got.Elem(), err)
			}
		}
	})

	if accepted < 3000 || refused < 500 {
		t.Errorf("%d values are accepted, and %d refused", accepted, refused)
	}
}

// Journals store checksums. The digest is that of release 0.6.0, for the same values.
func TestChecksumsOfGeneratedValuesNeverChange(t *testing.T) {
	var all []byte
	eachValue(func(v reflect.Value) { all = append(all, value.Checksum(v.Interface())...) })
	if got, want := value.Hash(all, 16), "7d49f5519954b533"; got != want {
		t.Errorf("the digest is %s, want %s", got, want)
	}
}

// change is an edit of the innermost struct of a type.
type change struct {
	name, stored string
	fields       []reflect.StructField
	isRenamed    bool
}

func stringField(name, tag string) reflect.StructField {
	return reflect.StructField{Name: name, Type: reflect.TypeFor[string](), Tag: reflect.StructTag(`json:"` + tag + `"`)}
}

func TestRenamedFieldIsFoundAtAnyDepth(t *testing.T) {
	const stored = `{"ChargeID":"ch_1","Note":"x"}`
	id, note := stringField("ChargeID", ""), stringField("Note", "")
	pointer := reflect.StructField{Name: "Coupon", Type: reflect.TypeFor[*string]()}
	g := generator{rand.New(rand.NewPCG(3, 4))}

	for _, c := range []change{
		{"a new tag", stored, []reflect.StructField{stringField("ChargeID", "charge_id"), note}, true},
		{"a new name", stored, []reflect.StructField{stringField("Receipt", ""), note}, true},
		{"a tag with another case", stored, []reflect.StructField{stringField("ChargeID", "chargeId"), note}, false},
		{"an added field", stored, []reflect.StructField{id, note, stringField("Receipt", "")}, false},
		{"a removed field", stored, []reflect.StructField{note}, false},
		{"an optional field", stored, []reflect.StructField{stringField("Receipt", ",omitzero"), pointer, note}, false},
		{"a renamed zero", `{"ChargeID":"","Note":"x"}`, []reflect.StructField{stringField("Receipt", ""), note}, false},
	} {
		for range 50 {
			typ, data := reflect.StructOf(c.fields), c.stored
			for range g.IntN(4) {
				typ, data = g.wrap(typ, data)
			}

			err := value.Decode([]byte(data), reflect.New(typ).Interface())
			namesRemedy := errors.Is(err, value.ErrRenamed) && strings.Contains(err.Error(), "make it optional")
			if c.isRenamed && !namesRemedy || !c.isRenamed && err != nil {
				t.Fatalf("%s: %s as %s: %v", c.name, data, typ, err)
			}
		}
	}
}

// wrap puts a type and its JSON into a container.
func (g generator) wrap(t reflect.Type, data string) (reflect.Type, string) {
	switch g.IntN(5) {
	case 0:
		return reflect.PointerTo(t), data
	case 1:
		return reflect.SliceOf(t), "[ " + data + " ]"
	case 2:
		return reflect.ArrayOf(1, t), "[" + data + "]"
	case 3:
		return reflect.MapOf(reflect.TypeFor[string](), t), `{"key" : ` + data + "}"
	}
	return reflect.StructOf([]reflect.StructField{{Name: "Inner", Type: t}}), `{"inner":` + data + "}"
}
