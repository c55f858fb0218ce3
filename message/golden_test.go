package message

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// goldenFile holds the results of the reference implementation. Sections that start with go_ are
// about the official Go client and are not read.
type goldenFile map[string]json.RawMessage

func loadGolden(t testing.TB) goldenFile {
	t.Helper()
	text, err := os.ReadFile("testdata/message_codec.json")
	require.NoError(t, err)
	var g goldenFile
	require.NoError(t, json.Unmarshal(text, &g))
	return g
}

func rows[T any](t testing.TB, g goldenFile, section string) []T {
	t.Helper()
	var list []T
	require.NoError(t, json.Unmarshal(g[section], &list), section)
	require.NotEmpty(t, list, section)
	return list
}

// tally counts the rows of a section and keeps why some were not compared.
type tally struct {
	passed  int
	skipped []string
}

func (c *tally) skip(format string, args ...any) {
	c.skipped = append(c.skipped, fmt.Sprintf(format, args...))
}

// goldenSections is every section that is not go_* with the test of its rows.
var goldenSections = []struct {
	name string
	run  func(*testing.T, goldenFile, *tally)
}{
	{"encode", goldenEncode},
	{"broker_encode", goldenBrokerEncode},
	{"limits", goldenLimits},
	{"batch", goldenBatch},
	{"properties_encode", goldenPropertiesEncode},
	{"properties_decode", goldenPropertiesDecode},
	{"msgid_create", goldenMsgIDCreate},
	{"msgid_decode", goldenMsgIDDecode},
	{"tags_code", goldenTagsCode},
	{"uniq_id_decode", goldenUniqIDDecode},
	{"uniq_id_create", goldenUniqIDCreate},
	{"names", goldenNames},
	{"delay_levels", goldenDelayLevels},
	{"body_crc", goldenBodyCRC},
	{"crc32_property", goldenCRC32Property},
	{"compression", goldenCompression},
	{"compression_type", goldenCompressionType},
}

func TestGoldenRows(t *testing.T) {
	g := loadGolden(t)
	var table strings.Builder
	// What a producer refuses is tested with the producer, in the root.
	known := map[string]bool{"reference": true, "notes": true, "check_message": true, "batch_rules": true}
	for _, s := range goldenSections {
		known[s.name] = true
		var c tally
		total := len(rows[json.RawMessage](t, g, s.name))
		if !t.Run(s.name, func(t *testing.T) { s.run(t, g, &c) }) {
			continue
		}
		assert.Equal(t, total, c.passed+len(c.skipped), "section %s: every row is passed or skipped", s.name)
		fmt.Fprintf(&table, "\n%-18s %3d rows %3d passed %2d skipped", s.name, total, c.passed, len(c.skipped))
		for _, why := range c.skipped {
			fmt.Fprintf(&table, "\n    skipped: %s", why)
		}
	}
	for name := range g {
		assert.True(t, known[name] || strings.HasPrefix(name, "go_"), "section %s has no test", name)
	}
	t.Log(table.String())
}

// goldenMessage is a message as the encode rows state it.
type goldenMessage struct {
	Topic                     string
	QueueID                   int32
	Flag, SysFlag             int32
	QueueOffset               int64
	CommitLogOffset           int64
	BornTimestamp             int64
	BornHost                  netip.AddrPort
	StoreTimestamp            int64
	StoreHost                 netip.AddrPort
	ReconsumeTimes            int32
	PreparedTransactionOffset int64
	BodyCRC                   uint32
	Body                      *string
	Properties                map[string]string

	// Only in decoded.
	StoreSize         int
	OffsetMsgID       string
	ClientMsgID       string `json:"client.msgId"`
	ClientOffsetMsgID string `json:"client.offsetMsgId"`
	Keys, Tags        *string
	DelayTimeLevel    int
	WaitStoreMsgOK    bool
}

func (m *goldenMessage) record(t *testing.T, properties string) *Record {
	return &Record{
		QueueID: m.QueueID, Flag: m.Flag, QueueOffset: m.QueueOffset, Position: m.CommitLogOffset,
		SysFlag: m.SysFlag, BornTime: m.BornTimestamp, StoreTime: m.StoreTimestamp, BornHost: m.BornHost, StoreHost: m.StoreHost,
		ReconsumeTimes: m.ReconsumeTimes, PreparedTransactionOffset: m.PreparedTransactionOffset,
		Body: unhex(t, text(m.Body)), Topic: m.Topic, Properties: properties,
	}
}

type encodeRow struct {
	Name             string
	Message          goldenMessage
	PropertiesString string
	Encoded          string
	Decoded          goldenMessage
}

func text(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}

func unhex(t testing.TB, s string) []byte {
	t.Helper()
	b, err := hex.DecodeString(s)
	require.NoError(t, err)
	return b
}

// bigBody is the text that some rows only describe.
var bigBody = strings.Repeat("Hello RocketMQ pocket! ", 200)

func goldenEncode(t *testing.T, g goldenFile, c *tally) {
	codec := NewCodec()
	defer codec.Close()
	for _, row := range rows[encodeRow](t, g, "encode") {
		r := row.Message.record(t, row.PropertiesString)
		got, err := AppendRecord([]byte("head"), r)
		require.NoError(t, err, row.Name)
		require.Equal(t, "head"+string(unhex(t, row.Encoded)), string(got), row.Name)
		require.Equal(t, len(got)-4, RecordSize(r), row.Name)
		rec := got[4:]

		want := row.Decoded
		v, err := ParseView(rec)
		require.NoError(t, err, row.Name)
		require.NoError(t, v.CheckBody(), row.Name)
		assert.Equal(t, row.Message.BodyCRC, v.BodyCRC(), row.Name)
		assert.Equal(t, int64(TagHash(text(want.Tags))), v.TagsCode(), row.Name)

		e, err := codec.DecodeExt(rec, "broker-a", "")
		require.NoError(t, err, row.Name)
		decoded := goldenMessage{
			Topic: e.Topic, QueueID: int32(e.Queue.QueueID), Flag: e.Flag, SysFlag: e.SysFlag,
			QueueOffset: e.QueueOffset, CommitLogOffset: e.CommitLogOffset,
			BornTimestamp: e.BornTime.UnixMilli(), BornHost: e.BornHost, StoreTimestamp: e.StoreTime.UnixMilli(), StoreHost: e.StoreHost,
			ReconsumeTimes: int32(e.ReconsumeTimes), PreparedTransactionOffset: e.PreparedTransactionOffset,
			BodyCRC: e.BodyCRC, Properties: DecodeProperties(e.properties), StoreSize: e.StoreSize,
			OffsetMsgID: e.OffsetMsgID, ClientMsgID: e.MsgID, ClientOffsetMsgID: e.OffsetMsgID,
			WaitStoreMsgOK: e.Property(PropWait) != "false",
		}
		if e.Body != nil {
			body := hex.EncodeToString(e.Body)
			decoded.Body = &body
		}
		if e.Keys != nil {
			keys := strings.Join(e.Keys, " ")
			decoded.Keys = &keys
		}
		if e.Tag != "" {
			decoded.Tags = &e.Tag
		}
		if s := e.Property(PropDelay); s != "" {
			_, err := fmt.Sscan(s, &decoded.DelayTimeLevel)
			require.NoError(t, err)
		}
		assert.Equal(t, want, decoded, row.Name)
		assert.Equal(t, Queue{Topic: want.Topic, BrokerName: "broker-a", QueueID: int(want.QueueID)}, e.Queue, row.Name)
		for name, value := range want.Properties {
			assert.Equal(t, value, e.Property(name), row.Name)
			assert.Equal(t, !IsReserved(name), e.Properties[name] != "", "%s: %s", row.Name, name)
		}
		c.passed++
	}
}

func goldenBrokerEncode(t *testing.T, g goldenFile, c *tally) {
	inputs := map[string]encodeRow{}
	for _, row := range rows[encodeRow](t, g, "encode") {
		inputs[row.Name] = row
	}
	type brokerRow struct {
		Name             string
		Version          string
		TopicLength      int
		AppendPropCRC    bool
		PropertiesString *string
		Encoded          string
		Decodes          *bool
	}
	for _, row := range rows[brokerRow](t, g, "broker_encode") {
		want := unhex(t, row.Encoded)
		v2 := row.Version == "MESSAGE_VERSION_V2"
		var r *Record
		if row.TopicLength > 0 {
			r = &Record{
				Topic: strings.Repeat("t", row.TopicLength), Body: []byte("x"), BornTime: 1, StoreTime: 2,
				BornHost: netip.MustParseAddrPort("10.1.2.3:52000"), StoreHost: netip.MustParseAddrPort("192.168.0.9:10911"),
			}
		} else {
			in, ok := inputs[row.Name]
			require.True(t, ok, row.Name)
			r = in.Message.record(t, "")
		}
		r.Position = 0 // filled in at append
		r.Properties = text(row.PropertiesString)
		if row.AppendPropCRC {
			r.Properties += string(make([]byte, len(AppendCRC32Property(nil, 0))))
		}
		got, err := appendRecord(nil, r, v2)
		require.NoError(t, err, row.Name)
		assert.Equal(t, row.Encoded, hex.EncodeToString(got), row.Name)

		_, err = ParseView(want)
		if row.Decodes == nil || *row.Decodes {
			assert.NoError(t, err, row.Name)
		} else {
			assert.ErrorIs(t, err, ErrBadRecord, row.Name)
		}
		c.passed++
	}
}

func goldenLimits(t *testing.T, g goldenFile, c *tally) {
	type limitRow struct {
		What    string
		N       int
		Version string
		SysFlag int32
		Result  any
	}
	for _, row := range rows[limitRow](t, g, "limits") {
		r := &Record{Topic: "TopicTest"}
		switch {
		case row.What == "propertiesString bytes":
			r.Properties = strings.Repeat("p", row.N)
			_, err := AppendRecord(nil, r)
			assert.Equal(t, row.Result == "ok", err == nil, "%d bytes: %v", row.N, err)
			if err != nil {
				assert.Equal(t, "PROPERTIES_SIZE_EXCEEDED", row.Result)
				assert.ErrorIs(t, err, ErrIllegalMessage)
			}
		case strings.HasPrefix(row.What, "body bytes"):
			c.skip("body of %d bytes: the broker's", row.N)
			continue
		default:
			require.Contains(t, row.What, "calMsgLength(version, sysFlag, body 5, topic 9, properties 20)")
			r.Body, r.Properties = make([]byte, 5), strings.Repeat("p", 20)
			v6 := netip.MustParseAddrPort("[2001:db8::1]:1")
			if row.SysFlag&FlagBornHostV6 != 0 {
				r.BornHost = v6
			}
			if row.SysFlag&FlagStoreHostV6 != 0 {
				r.StoreHost = v6
			}
			assert.EqualValues(t, row.Result, recordSize(r, row.Version == "MESSAGE_VERSION_V2"))
		}
		c.passed++
	}
}

func goldenBatch(t *testing.T, g goldenFile, c *tally) {
	type item struct {
		Flag             int32
		Body             string
		Properties       map[string]string
		PropertiesString string
	}
	type batchRow struct {
		Messages         []item
		EncodedBatchBody string
		Decoded          []item
		CountInnerMsgNum int
		StoredAs         struct {
			goldenMessage
			BatchSize int
			Encoded   string
		}
	}
	for _, row := range rows[batchRow](t, g, "batch") {
		var body []byte
		for _, m := range row.Messages {
			body = AppendBatch(body, m.Flag, unhex(t, m.Body), m.PropertiesString)
		}
		require.Equal(t, row.EncodedBatchBody, hex.EncodeToString(body))
		n, err := CountBatch(body)
		require.NoError(t, err)
		assert.Equal(t, row.CountInnerMsgNum, n)
		assert.Equal(t, row.StoredAs.BatchSize, n)

		var decoded []item
		var stored []byte
		for b, err := range BatchItems(body) {
			require.NoError(t, err)
			props := DecodeProperties(string(b.Properties))
			if props == nil {
				props = map[string]string{}
			}
			decoded = append(decoded, item{Flag: b.Flag, Body: hex.EncodeToString(b.Body), Properties: props})
			r := row.StoredAs.record(t, string(b.Properties))
			r.Flag, r.Body = b.Flag, b.Body
			stored, err = AppendRecord(stored, r)
			require.NoError(t, err)
		}
		assert.Equal(t, row.Decoded, decoded)
		assert.Equal(t, row.StoredAs.Encoded, hex.EncodeToString(stored))
		c.passed++
	}
}

// failed returns the text of a row's {"error": "Class: text"}, without the
// class.
func failed(t *testing.T, result json.RawMessage) (text string, ok bool) {
	var e struct{ Error string }
	if json.Unmarshal(result, &e) != nil || e.Error == "" {
		return "", false
	}
	_, text, ok = strings.Cut(e.Error, ": ")
	require.True(t, ok)
	return text, true
}

func goldenPropertiesEncode(t *testing.T, g goldenFile, c *tally) {
	type propsRow struct {
		Properties   json.RawMessage
		String       string
		Hex          string
		DecodedAgain map[string]string
	}
	for _, row := range rows[propsRow](t, g, "properties_encode") {
		var withNulls map[string]*string
		if json.Unmarshal(row.Properties, &withNulls) != nil {
			c.skip("%s: a Go map has no null key", row.Properties)
			continue
		}
		m := map[string]string{}
		for name, value := range withNulls {
			if value != nil { // a Go value is never null, Java leaves such entries out
				m[name] = *value
			}
		}

		// The rows keep the order in which they were written.
		var ordered []byte
		dec := json.NewDecoder(bytes.NewReader(row.Properties))
		for _, err := dec.Token(); dec.More() && err == nil; {
			name, err := dec.Token()
			require.NoError(t, err)
			value, err := dec.Token()
			require.NoError(t, err)
			if value != nil {
				ordered = AppendProperty(ordered, name.(string), value.(string))
			}
		}
		assert.Equal(t, row.String, string(ordered))
		assert.Equal(t, row.Hex, hex.EncodeToString(ordered))

		sorted := EncodeProperties(m)
		split := func(s string) []string { return slices.Sorted(slices.Values(strings.SplitAfter(s, "\x02"))) }
		assert.Equal(t, split(row.String), split(sorted))
		again := DecodeProperties(sorted)
		if again == nil {
			again = map[string]string{}
		}
		assert.Equal(t, row.DecodedAgain, again)
		c.passed++
	}
}

func goldenPropertiesDecode(t *testing.T, g goldenFile, c *tally) {
	type propsRow struct {
		String     string // null is ""
		Properties map[string]string
	}
	for _, row := range rows[propsRow](t, g, "properties_decode") {
		got := DecodeProperties(row.String)
		if got == nil {
			got = map[string]string{}
		}
		assert.Equal(t, row.Properties, got, "%q", row.String)
		for _, name := range []string{"a", "b", "c", "d", "aa", "", " a ", "名", "a\x01b"} {
			want, has := row.Properties[name]
			value, ok := Property(row.String, name)
			assert.Equal(t, want, value, "%q of %q", name, row.String)
			assert.Equal(t, has, ok, "%q of %q", name, row.String)
			raw, ok := PropertyBytes([]byte(row.String), name)
			assert.Equal(t, want, string(raw), "%q of %q", name, row.String)
			assert.Equal(t, has, ok, "%q of %q", name, row.String)
		}
		c.passed++
	}
}

func goldenMsgIDCreate(t *testing.T, g goldenFile, c *tally) {
	type idRow struct {
		Host   netip.AddrPort
		Offset int64
		MsgID  string
	}
	for _, row := range rows[idRow](t, g, "msgid_create") {
		assert.Equal(t, row.MsgID, OffsetMsgID(row.Host, row.Offset))
		host, offset, err := ParseOffsetMsgID(row.MsgID)
		require.NoError(t, err)
		assert.Equal(t, row.Host, host)
		assert.Equal(t, row.Offset, offset)
		c.passed++
	}
}

func goldenMsgIDDecode(t *testing.T, g goldenFile, c *tally) {
	type idRow struct {
		MsgID  string
		Result struct {
			Host   netip.AddrPort
			Offset int64
			Error  string
		}
	}
	for _, row := range rows[idRow](t, g, "msgid_decode") {
		host, offset, err := ParseOffsetMsgID(row.MsgID)
		switch {
		case row.MsgID == "ZZA8000900002A9F0000000000000400":
			assert.ErrorIs(t, err, ErrBadID)
			c.skip("%s: Java reads a Z as F and returns a wrong host; here it is refused", row.MsgID)
			continue
		case row.Result.Error != "":
			assert.ErrorIs(t, err, ErrBadID, row.MsgID)
		default:
			require.NoError(t, err, row.MsgID)
			assert.Equal(t, row.Result.Host, host)
			assert.Equal(t, row.Result.Offset, offset)
		}
		c.passed++
	}
}

func goldenTagsCode(t *testing.T, g goldenFile, c *tally) {
	type tagRow struct {
		Tags     *string
		TagsCode int64
		HashCode *int32
	}
	for _, row := range rows[tagRow](t, g, "tags_code") {
		var props []byte
		if row.Tags != nil {
			assert.Equal(t, *row.HashCode, TagHash(*row.Tags), "%q", *row.Tags)
			props = AppendProperty(nil, PropTags, *row.Tags)
		}
		rec, err := AppendRecord(nil, &Record{Topic: "T", Properties: string(props)})
		require.NoError(t, err)
		assert.Equal(t, row.TagsCode, View(rec).TagsCode(), "%q", text(row.Tags))
		c.passed++
	}
}

func goldenUniqIDDecode(t *testing.T, g goldenFile, c *tally) {
	type idRow struct {
		Now        int64
		ID         string
		IP         netip.Addr
		PID        uint16
		NearlyTime int64
	}
	for _, row := range rows[idRow](t, g, "uniq_id_decode") {
		key, err := ParseUniqKey(row.ID)
		require.NoError(t, err)
		assert.Equal(t, row.IP, key.IP, row.ID)
		assert.Equal(t, row.PID, key.PID, row.ID)
		at, err := UniqKeyTime(row.ID, time.UnixMilli(row.Now).UTC())
		require.NoError(t, err)
		assert.Equal(t, row.NearlyTime, at.UnixMilli(), row.ID)
		again := AppendUniqKey(nil, key.IP, key.PID, key.Loader, key.Millis, key.Counter)
		assert.Equal(t, strings.ToUpper(row.ID), string(again))
		c.passed++
	}
}

func goldenUniqIDCreate(t *testing.T, g goldenFile, c *tally) {
	type idRow struct {
		StartTimeSetAt, Now int64
		Counter             int
		IDLength            int
		Last                string `json:"last12HexDigits(time8+counter4)"`
	}
	ip := netip.MustParseAddr("2001:db8::1")
	for _, row := range rows[idRow](t, g, "uniq_id_create") {
		// Java takes the month's start when its class loads and again when a
		// month has passed; a clock that went back a little counts as 0.
		start := monthStart(time.UnixMilli(row.StartTimeSetAt).UTC())
		if next := start.AddDate(0, 1, 0); row.Now >= next.UnixMilli() {
			start = next
		}
		ms := row.Now - start.UnixMilli()
		if ms < 0 && ms > -1_000_000 {
			ms = 0
		}
		id := string(AppendUniqKey(nil, ip, 1, 2, uint32(ms), uint16(row.Counter)))
		assert.Len(t, id, row.IDLength)
		assert.Equal(t, row.Last, id[len(id)-12:])
		c.passed++
	}
}

func goldenNames(t *testing.T, g goldenFile, c *tally) {
	type nameRow struct {
		Name, FullName        *string
		CheckTopic            string
		CheckGroup            string
		ValidateTopic         string `json:"broker.validateTopic"`
		ValidateGroup         string `json:"broker.validateGroup"`
		IsSystemTopic         bool
		IsNotAllowedSendTopic bool
		IsSysConsumerGroup    bool
		System                string `json:"isSystemTopic.message"`
	}
	for _, row := range rows[nameRow](t, g, "names") {
		name := text(row.Name) // null is ""
		if row.FullName != nil {
			name = *row.FullName
		}
		compare := func(want string, err error, kind error) {
			t.Helper()
			if want == "ok" || want == "" { // "" is a rule that the row does not state
				assert.NoError(t, err, "%q", name)
				return
			}
			assert.ErrorIs(t, err, kind)
			if e, ok := err.(*nameError); ok {
				err = errors.New(e.Remark())
			}
			assert.EqualError(t, err, want)
		}
		compare(row.CheckTopic, CheckTopic(name), ErrIllegalName)
		assert.Equal(t, row.CheckGroup == "ok", ValidateGroup(name) == nil, "%q", name)
		if row.Name != nil {
			compare(row.ValidateTopic, ValidateTopic(name), ErrIllegalName)
			compare(row.ValidateGroup, ValidateGroup(name), ErrIllegalName)
		}
		compare(row.System, CheckNotSystem(name, "", ""), ErrIllegalName)
		assert.Equal(t, row.IsSystemTopic, IsSystemTopic(name, "", ""), "%q", name)
		assert.Equal(t, row.IsNotAllowedSendTopic, IsNotSendable(name), "%q", name)
		assert.Equal(t, row.IsSysConsumerGroup, IsSystemGroup(name), "%q", name)
		c.passed++
	}
}

func goldenDelayLevels(t *testing.T, g goldenFile, c *tally) {
	type levelRow struct {
		Text    string `json:"messageDelayLevel"`
		OK      bool   `json:"parseDelayLevel"`
		Max     int    `json:"maxDelayLevel"`
		Table   map[int]int64
		Deliver map[int]int64 `json:"-"`
	}
	// A comma in a field's name cannot be written in a struct tag.
	raw := rows[map[string]json.RawMessage](t, g, "delay_levels")
	for i, row := range rows[levelRow](t, g, "delay_levels") {
		require.NoError(t, json.Unmarshal(raw[i]["computeDeliverTimestamp(level, storeTimestamp 1000000)"], &row.Deliver))
		require.NotEmpty(t, row.Deliver)
		levels, err := ParseDelayLevels(row.Text)
		if row.Table[1] > math.MaxInt64/int64(time.Millisecond) {
			assert.Error(t, err)
			c.skip("%q: %d ms is more than a time.Duration holds; here it is refused", row.Text, row.Table[1])
			continue
		}
		assert.Equal(t, row.OK, err == nil, "%q: %v", row.Text, err)
		if row.OK { // after a fault Java's maximum counts the bad level too
			assert.Len(t, levels, row.Max, "%q", row.Text)
		}
		table := map[int]int64{}
		for i, d := range levels {
			table[i+1] = d.Milliseconds()
		}
		assert.Equal(t, row.Table, table, "%q", row.Text)
		for level, at := range row.Deliver {
			assert.Equal(t, at, 1_000_000+LevelDelay(levels, level).Milliseconds(), "%q level %d", row.Text, level)
		}
		c.passed++
	}
}

func goldenBodyCRC(t *testing.T, g goldenFile, c *tally) {
	type crcRow struct {
		Body    *string // null is ""
		BodyCRC uint32
	}
	for _, row := range rows[crcRow](t, g, "body_crc") {
		var body []byte
		if strings.HasPrefix(text(row.Body), `"Hello`) {
			body = []byte(bigBody)
		} else {
			body = unhex(t, text(row.Body))
		}
		assert.Equal(t, row.BodyCRC, BodyCRC(body), "%q", text(row.Body))
		c.passed++
	}
}

func goldenCRC32Property(t *testing.T, g goldenFile, c *tally) {
	type crcRow struct {
		CRC32    uint32
		Property string
		Text     string
	}
	for _, row := range rows[crcRow](t, g, "crc32_property") {
		got := AppendCRC32Property(nil, row.CRC32)
		assert.Equal(t, row.Property, hex.EncodeToString(got))
		assert.Equal(t, row.Text, string(got))
		c.passed++
	}
}

type compressionRow struct {
	Type            string
	CompressionFlag int32
	Data            string
	Level5, Level1  string
	Original        string
}

func (row *compressionRow) original(t testing.TB) []byte {
	if row.Data == "big" {
		return []byte(bigBody)
	}
	return unhex(t, row.Original)
}

func goldenCompression(t *testing.T, g goldenFile, c *tally) {
	codec := NewCodec()
	defer codec.Close()
	for _, row := range rows[compressionRow](t, g, "compression") {
		want := row.original(t)
		for _, packed := range []string{row.Level5, row.Level1} {
			if packed == "" {
				continue
			}
			got, err := codec.Inflate(unhex(t, packed), row.CompressionFlag|FlagCompressed, 0)
			require.NoError(t, err, "%s %s", row.Type, row.Data)
			assert.Equal(t, string(want), string(got), "%s %s", row.Type, row.Data)
		}
		kind, err := ParseCompression(row.Type)
		require.NoError(t, err)
		packed, flag, err := codec.Compress(nil, want, kind)
		require.NoError(t, err)
		assert.Equal(t, row.CompressionFlag|FlagCompressed, flag)
		again, err := codec.Inflate(packed, flag, 0)
		require.NoError(t, err)
		assert.Equal(t, string(want), string(again), "%s %s", row.Type, row.Data)
		c.passed++
	}
}

func goldenCompressionType(t *testing.T, g goldenFile, c *tally) {
	type typeRow struct {
		SysFlag int32
		Name    *string
		Type    json.RawMessage `json:"compressionType"`
	}
	for _, row := range rows[typeRow](t, g, "compression_type") {
		var got Compression
		var err error
		if row.Name != nil {
			got, err = ParseCompression(*row.Name)
		} else {
			got, err = CompressionOf(row.SysFlag)
		}
		if want, ok := failed(t, row.Type); ok {
			assert.EqualError(t, err, want)
		} else {
			require.NoError(t, err)
			assert.Equal(t, string(row.Type), `"`+got.String()+`"`)
		}
		c.passed++
	}
}
