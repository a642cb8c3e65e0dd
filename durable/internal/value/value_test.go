package value_test

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"math/big"
	"net/netip"
	"os"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	"postrider/durable/internal/value"
)

type Item struct {
	SKU   string `json:"sku"`
	Count int    `json:"count,omitzero"`
}

type audit struct {
	By string `json:"by"`
}

type Order struct {
	audit
	ID     string          `json:"id"`
	Paid   bool            // without a tag
	Items  []Item          `json:"items"`
	Gifts  map[string]Item `json:"gifts,omitempty"`
	Extra  *Item           `json:"extra"`
	At     time.Time       `json:"at,omitzero"`
	Photo  []byte          `json:"photo,omitempty"`
	Secret string          `json:"-"`
}

func TestNewInputNeedsItsFields(t *testing.T) {
	const rest = `"by":"a","id":"1","paid":false`
	for input, want := range map[string]string{
		`{` + rest + `,"items":[{"sku":"x"}],"unknown":1}`:   "",
		`{` + rest + `,"items":null,"extra":null,"at":null}`: "",
		`{` + rest + `}`:                                         "the field items is missing",
		`{"id":"1","paid":true,"items":[]}`:                      "the field by is missing",
		`{"by":"a","id":"1","paid":null,"items":[]}`:             "the field Paid must be of the type bool, but is null",
		`{` + rest + `,"items":[{"count":1}]}`:                   "the field items[].sku is missing",
		`{` + rest + `,"items":[null]}`:                          "the field items[] must be an object, but is null",
		`{` + rest + `,"items":[],"gifts":{"secret":{}}}`:        "the field gifts[].sku is missing",
		`{` + rest + `,"items":[],"extra":{}}`:                   "the field extra.sku is missing",
		`{` + rest + `,"items":[{"sku":"x","count":1234567.5}]}`: "the field items[].count must be of the type int, but has a fraction or is out of range",
		`{` + rest + `,"gifts":{"a.secret":{"SKU":1}}}`:          "the field gifts[].sku must be of the type string, but is a JSON number",
		`{` + rest + `,"gifts":{"count":{"sku":1}}}`:             "the field gifts[].sku must be of the type string, but is a JSON number",
		`{` + rest + `,"gifts":{"secret":1}}`:                    "the field gifts[] must be an object, but is a JSON number",
		`{` + rest + `,"photo":"%%"}`:                            "the field photo is a JSON string that is not valid base64",
		`null`:                                                   "the field Paid is missing",
		`[]`:                                                     "the value must be an object, but is a JSON array",
	} {
		var o Order
		if got := errorText(value.DecodeNew([]byte(input), &o)); got != want {
			t.Errorf("%s: got %q, want %q", input, got, want)
		}
		if err := value.Decode([]byte(input), &o); err != nil && !strings.Contains(want, "a JSON") && !strings.Contains(want, "fraction") {
			t.Errorf("the stored value %s is refused: %v", input, err)
		}
	}
}

func errorText(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

func TestNullNeedsATypeWithNil(t *testing.T) {
	for _, to := range []any{new(bool), new(int), new(string), new(time.Time), new([2]int)} {
		if value.DecodeNew([]byte("null"), to) == nil {
			t.Errorf("%T accepts null", to)
		}
	}
	for _, to := range []any{new(*bool), new(any), new([]int), new(json.RawMessage), new(struct{ A *int })} {
		if err := value.DecodeNew([]byte("null"), to); err != nil {
			t.Errorf("%T: %v", to, err)
		}
	}
}

type tree struct{ Children []*tree }

// streamed has only the methods of encoding/json/v2.
type streamed struct{ cents int }

func (s *streamed) MarshalJSONTo(e *jsontext.Encoder) error { return jsonv2.MarshalEncode(e, s.cents) }

func (s *streamed) UnmarshalJSONFrom(d *jsontext.Decoder) error {
	return jsonv2.UnmarshalDecode(d, &s.cents)
}

func TestTypeMayEncodeItselfWithTheMethodsOfV2(t *testing.T) {
	var got struct{ Price, Tip streamed }
	if err := value.DecodeNew([]byte(`{"price":5,"tip":null}`), &got); err != nil || got.Price.cents != 5 {
		t.Fatalf("got %v, %v", got, err)
	}
	if encoded, err := value.Encode(got); err != nil || string(encoded) != `{"Price":5,"Tip":0}` {
		t.Errorf("got %s, %v", encoded, err)
	}
	if value.Checksum(got.Price) != value.Checksum(5) {
		t.Error("the checksum is not that of the value's JSON")
	}
}

func TestCheckRefusesWhatJSONWouldLose(t *testing.T) {
	type hidden struct{ cents int }
	type withEmbed struct {
		Item Item `json:",embed"`
	}
	type locked struct {
		mu sync.Mutex `json:"-"` //nolint:unused // only its type matters
	}

	for _, v := range []any{
		hidden{cents: 1}, []map[string]*hidden{}, struct{ Err error }{}, struct{ F func() }{}, 1i,
		map[string]any{"a": []any{&struct{ V any }{hidden{}}}},
		map[string]streamed{}, withEmbed{},
	} {
		if _, err := value.Encode(v); err == nil {
			t.Errorf("%T is accepted", v)
		}
	}
	for _, v := range []any{Order{}, tree{}, &locked{}, netip.Addr{}, map[int]any{}, streamed{}} {
		if _, err := value.Encode(v); err != nil {
			t.Errorf("%T: %v", v, err)
		}
	}
}

func TestChecksumsAreThoseOfTheSDKs(t *testing.T) {
	b, err := os.ReadFile("../../../testdata/sdk/checksums.json")
	var vectors [][2]json.RawMessage
	if err != nil || json.Unmarshal(b, &vectors) != nil || len(vectors) == 0 {
		t.Fatal("cannot read the vectors: ", err)
	}

	for _, v := range vectors {
		if bytes.Equal(v[0], []byte(`"\ud800"`)) { // no Go string has an unpaired surrogate
			continue
		}
		if got := value.Checksum(v[0]); `"`+got+`"` != string(v[1]) {
			t.Errorf("%s: got %s, want %s", v[0], got, v[1])
		}
	}
}

func TestChecksumIgnoresOnlyEmptyFieldsOfStructs(t *testing.T) {
	type grown struct {
		Note  string
		Count int    `json:"count"`
		SKU   string `json:"sku"`
		Tags  []string
		Inner Item
	}
	same := []any{Item{"x", 2}, &Item{"x", 2}, grown{SKU: "x", Count: 2, Tags: []string{}}, json.RawMessage(`{"sku": "x", "count": 2.0}`)}
	for _, v := range same {
		if value.Checksum(v) != value.Checksum(same[0]) {
			t.Errorf("%#v has another checksum", v)
		}
	}

	seen := map[string]any{}
	for _, v := range []any{
		Item{"x", 2}, Item{"x", 0}, Item{"", 2}, map[string]int{"a": 0}, map[string]int{"b": 0}, map[int]int{1: 0}, []int{0},
		[]int{0, 0}, 0, "", false, nil, 0.5, time.Unix(1, 0).UTC(), time.Unix(2, 0).UTC(), []byte("a"), []byte("b"),
		Order{audit: audit{"a"}}, Order{audit: audit{"b"}}, Order{Extra: &Item{}},
	} {
		sum := value.Checksum(v)
		if other, taken := seen[sum]; taken {
			t.Errorf("%#v and %#v have one checksum", v, other)
		}
		seen[sum] = v
	}
}

func TestStateKeepsUnknownMembers(t *testing.T) {
	stored := []byte(`{"SKU":"old","count":3,"newer":{"a": 1.50}}`)
	for state, want := range map[any]string{
		&Item{SKU: "x"}:           `{"sku":"x","newer":{"a": 1.50}}`,
		&struct{}{}:               `{"SKU":"old","count":3,"newer":{"a": 1.50}}`,
		&map[string]int{"own": 1}: `{"own":1}`,
	} {
		if got, err := value.EncodeState(state, stored); string(got) != want {
			t.Errorf("%T: got %s, %v; want %s", state, got, err, want)
		}
	}
}

func TestFormFieldsGetTheirTypes(t *testing.T) {
	type form struct {
		Zip   string
		Cents int
		Gift  bool
		Sizes []int
		Tip   *float64
	}

	var got form
	data := value.FromForm([]byte(`{"zip":"01234","cents":"12","gift":"on","sizes":"3","tip":""}`), reflect.TypeFor[form]())
	want := form{Zip: "01234", Cents: 12, Gift: true, Sizes: []int{3}}
	if err := value.DecodeNew(data, &got); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v", got, err)
	}
}

// A value that a new input has given must be storable, and must have the same checksum in a replay.
func FuzzDecodeNew(f *testing.F) {
	f.Add(`{"by":"a","id":"1","paid":true,"items":[{"sku":"x"}],"gifts":{"a":{"sku":""}},"at":"2030-01-01T00:00:00Z"}`, false)
	f.Add(`{"by":"a","id":"1","paid":"on","items":"{\"sku\":\"x\"}"}`, true)
	f.Fuzz(func(t *testing.T, input string, isForm bool) {
		data := []byte(input)
		if !json.Valid(data) {
			return
		}
		if value.Checksum(json.RawMessage(data)); isForm {
			data = value.FromForm(data, reflect.TypeFor[Order]())
		}

		var first, second Order
		if value.DecodeNew(data, &first) != nil {
			return
		}
		stored, err := value.Encode(first)
		if err == nil && (value.DecodeNew(stored, &second) != nil || value.Checksum(first) != value.Checksum(second)) {
			t.Errorf("%s is stored as %s, which reads differently", data, stored)
		}
	})
}

func TestMarshalerWithAPointerReceiverIsCalled(t *testing.T) {
	type payment struct{ Wei big.Int }
	one, two := payment{*big.NewInt(1)}, payment{*big.NewInt(2)}
	if got, err := value.Encode(one); string(got) != `{"Wei":1}` {
		t.Errorf("got %s, %v", got, err)
	}
	if value.Checksum(one) == value.Checksum(two) {
		t.Error("two amounts have one checksum")
	}

	if got, err := value.Encode(map[string]payment{"a": one}); err == nil {
		t.Errorf("a map's values have no address, but are accepted as %s", got)
	}
	if _, err := value.Encode(map[string][]payment{"a": {one}}); err != nil {
		t.Error(err)
	}
}

func TestEmbeddedUnexportedStruct(t *testing.T) {
	type tagged struct {
		audit `json:"audit"`
	}
	if got, err := value.EncodeState(&tagged{audit{"new"}}, []byte(`{"audit":{"by":"old"}}`)); string(got) != `{"audit":{"by":"new"}}` {
		t.Errorf("got %s, %v", got, err)
	}
	if value.Checksum(tagged{audit{"a"}}) == value.Checksum(tagged{audit{"b"}}) {
		t.Error("two values have one checksum")
	}

	if got, err := value.Encode(struct{ *audit }{&audit{"a"}}); err == nil {
		t.Errorf("encoding/json cannot set the pointer, but it is stored as %s", got)
	}
}

type optional struct{ n *int }

func (o optional) MarshalJSON() ([]byte, error)  { return json.Marshal(o.n) }
func (o *optional) UnmarshalJSON(b []byte) error { return json.Unmarshal(b, &o.n) }

func TestTypeThatWritesNullAcceptsIt(t *testing.T) {
	if err := value.DecodeNew([]byte("null"), new(optional)); err != nil {
		t.Error(err)
	}
}

func TestNewInputArrivesWholeOrIsRefused(t *testing.T) {
	type left struct{ ID string }
	type right struct{ ID string }
	type reading struct {
		left
		right
		T     int `json:"t,omitzero"`
		Unit  int `json:"u,omitzero,case:strict"`
		Cents int `json:",omitzero"`

		Color [3]uint8        `json:"color,omitzero"`
		Note  string          `json:"note,omitzero"`
		Extra any             `json:"extra,omitzero"`
		Raw   json.RawMessage `json:"raw,omitzero"`
		Sale  *withDefaults   `json:"sale,omitzero"`
	}

	for input, want := range map[string]string{
		`{"cents":5}`:                      `{"Cents":5}`,
		`{"t":7,"T":1700000000}`:           `{"t":7}`,
		`{"T":"noon","\u0054":1,"t":7}`:    `{"t":7}`,
		`{"U":1}`:                          `{}`,
		`{"t":7,"t":7}`:                    `{"t":7}`,
		`{"t":7,"t":8}`:                    "the field t occurs twice",
		`{"cents":7,"CENTS":8}`:            "the field Cents occurs twice",
		`{"extra":{"a":1,"a":2}}`:          "the field extra[] occurs twice",
		`{"color":[255]}`:                  "the field color must have 3 items, but has 1",
		`{"color":[1,2,3,4]}`:              "the field color must have 3 items, but has 4",
		`{"note":"\ud83d"}`:                "the field note has a string that is not valid Unicode",
		"{\"note\":\"\xff\"}":              "the field note has a string that is not valid Unicode",
		`{"raw":"\ud83d","x":"\ud83d"}`:    `{"raw":"\ud83d"}`,
		`{"extra":[9007199254740993]}`:     "the field extra[] has an integer that would be rounded",
		`{"extra":9007199254740992}`:       `{"extra":9007199254740992}`,
		`{"id":"a"}`:                       "the field left.ID would be lost",
		`{"sale":{"retries":1,"cents":5}}`: "the field sale.Cents would be lost",
	} {
		var r reading
		err := value.DecodeNew([]byte(input), &r)
		got := errorText(err)
		if err == nil {
			got = string(value.MustEncode(r))
		}
		if !strings.HasPrefix(got, want) {
			t.Errorf("%s: got %s, want %s", input, got, want)
		}
	}
}

func TestStoredDataIsReadAsEncodingJSONReadsIt(t *testing.T) {
	var got struct {
		T     int `json:"t"`
		Color [3]int
	}
	const data = `{"t":7,"T":8,"color":[255]}`
	if err := value.Decode([]byte(data), &got); err != nil || got.T != 8 || got.Color != [3]int{255} {
		t.Errorf("got %v, %v", got, err)
	}
	if !value.HasCaseVariants([]byte(data)) || value.HasCaseVariants([]byte(`[{"t":"T"},{"t":"\"T\":"}]`)) {
		t.Error("HasCaseVariants is wrong")
	}
}

func TestUnknownReaderMayGetAnyNumber(t *testing.T) {
	if got, err := value.Encode(map[string]any{"id": int64(1<<60 + 1)}); err != nil {
		t.Errorf("got %s, %v", got, err)
	}
	if got, err := value.Encode([]any{*big.NewInt(1)}); !value.IsLoss(err) {
		t.Errorf("a value in an interface has no address, but is accepted as %s", got)
	}
}

func TestOnlyTypesWithoutReferencesAreImmutable(t *testing.T) {
	type flat struct {
		Text string
		At   time.Time
	}
	type nested struct{ Inner struct{ List []int } }

	for v, want := range map[any]bool{
		new(""): true, new(1.5): true, new(flat): true,
		new(nested): false, new([]byte): false, new(map[string]int): false, new(*int): false, new(any): false, new(big.Int): false,
	} {
		if typ := reflect.TypeOf(v).Elem(); value.IsImmutable(typ) != want {
			t.Errorf("%s: want %t", typ, want)
		}
	}
}
