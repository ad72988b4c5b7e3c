package state

import (
	"github.com/keelstate/keelstate/engine"
	"github.com/keelstate/keelstate/internal/state/feed"
	"github.com/keelstate/keelstate/internal/state/ttl"
	"github.com/keelstate/keelstate/keygroup"
)

// Kind is the kind of a keyed state. The numbers are part of the formats.
type Kind uint8

const (
	KindValue       Kind = 1
	KindList        Kind = 2
	KindMap         Kind = 3
	KindReducing    Kind = 4
	KindAggregating Kind = 5
	// KindBranched has versions that share their rows. It needs cluster version 4.
	KindBranched Kind = 6
	// KindJob has the owner and position of each key group. It and the kinds below are stored
	// by key group and need cluster version 4.
	KindJob              Kind = 7
	KindEventTimers      Kind = 8
	KindProcessingTimers Kind = 9
	// KindFeed has the changes of the state that its Function names. Clients do not see it.
	KindFeed Kind = 10
)

// Declaration is a declared state as the shards know it. Its ID is unique in
// the cluster for ever and names the state's family.
type Declaration struct {
	ID       engine.FamilyID
	Keyspace string
	Name     string
	Kind     Kind
	// KeyType is the keyspace's; UserKeyType is for maps only.
	KeyType     keygroup.Type
	UserKeyType keygroup.Type
	// ValueType is the type of the value, list element, map value, or of the
	// element that is added to a Reducing or Aggregating state.
	ValueType keygroup.Type
	// Function is the built-in function of a Reducing or Aggregating state, or ClientFunction.
	Function string
	// CodecVersion is the version of the value codec; in shards it is always 1.
	CodecVersion uint16
	// Schema describes the values to clients; in shards it is always empty.
	Schema string
	// TTL may change while the state exists.
	TTL TTL
	// Expiry is kept by each shard for itself, and is zero elsewhere.
	Expiry ttl.Progress
	// Feed is how clients see the state of KindFeed that belongs to this one; in shards it is zero.
	Feed feed.Settings
}

// Op is what a mutation does. The numbers are part of the command format.
type Op uint8

const (
	OpValuePut   Op = 1 // Value: set to Value
	OpClear      Op = 2 // any kind: clear the whole state of (key, namespace)
	OpListAdd    Op = 3 // List: append Elements in order; none is null
	OpListUpdate Op = 4 // List: replace by Elements; none = clear
	OpMapPut     Op = 5 // Map: put every entry of Entries
	OpMapRemove  Op = 6 // Map: remove the user keys of Entries
	// OpAdd folds Elements in order into a Reducing or Aggregating state.
	OpAdd Op = 7
	// OpMergeNamespaces merges Sources into Namespace (List, Reducing,
	// Aggregating; for Value and Map it is refused as the wrong kind).
	OpMergeNamespaces Op = 8
	// OpWatermark raises the shard's watermark of the state's keyspace to Timestamp,
	// after the other mutations of its request. It has no key.
	OpWatermark Op = 9
	// OpJoin joins the records in Elements within a Map state, and stores the resulting
	// rows under the ticket in Value (docs/formats/join.md).
	OpJoin Op = 10
	// OpMergeAccumulator merges the accumulator in Value into that of a built-in function.
	OpMergeAccumulator Op = 11
	// OpJoinHashed is OpJoin with the records stored by the hash of their value, so that a
	// retraction need not read the others. It needs cluster version 4.
	OpJoinHashed Op = 12
	// OpBranch makes the call in Value on a partition of a branched state
	// (docs/formats/branched-state.md). A write has Entries; a null one deletes its key.
	OpBranch Op = 13
	// OpMapRemoveRange removes the KeyRange in Elements. It and the rest need cluster version 4.
	OpMapRemoveRange Op = 14
	// These two have a CountValue.
	OpListDropFirst Op = 15
	OpListKeepLast  Op = 16
	// These three have a TimerValue.
	OpTimerSet     Op = 17
	OpTimerDelete  Op = 18
	OpTimerConsume Op = 19
	// OpAcquire, with a label in Value, and OpAdvance name a key group of a job. The request's
	// ownership gives them their effect, so Apply writes nothing.
	OpAcquire Op = 20
	OpAdvance Op = 21
	// OpFeedTrim deletes a key group's changes up to the sequence in Value. Only leaders propose it.
	OpFeedTrim Op = 22
	// OpSpan, with a SpanValue, names a key group of a job. It needs cluster version 5.
	OpSpan Op = 23
)

// Namespace is a namespace of a key. The zero value is the void namespace,
// which is distinct from the empty one.
type Namespace struct {
	Set   bool
	Bytes []byte
}

// Entry is one entry of a map mutation or answer.
type Entry struct {
	UserKey []byte
	// Null marks a present null value; Value is empty then.
	Null  bool
	Value []byte
	// Version is the shard sequence of the entry's last write (answers only).
	Version uint64
}

// Mutation is one change of one (state, key, namespace). All byte strings are
// canonical encodings of package keygroup.
type Mutation struct {
	State     engine.FamilyID
	Op        Op
	Group     keygroup.Group // key group of Key, computed by the leader
	Key       []byte
	Namespace Namespace
	Value     []byte      // OpValuePut
	Elements  [][]byte    // OpListAdd, OpListUpdate, OpAdd
	Entries   []Entry     // OpMapPut, OpMapRemove
	Sources   []Namespace // OpMergeNamespaces
	// Timestamp is the event time plus 1 for a TTL in event time, and a lower bound
	// from the leader for a TTL in processing time; 0 if there is none.
	Timestamp uint64
	// Refreshes makes an OpJoinHashed restart the TTL of the partners that it finds, if the
	// state refreshes on reads. The leader sets it from cluster version 5.
	Refreshes bool
}

// PreKind is the kind of a precondition.
type PreKind uint8

const (
	PreAbsent  PreKind = 1 // nothing there (for a list or whole map: empty)
	PrePresent PreKind = 2 // something there
	// PreEqual: the value (Value), the accumulator's bytes as read by
	// QueryAccumulator (Reducing, Aggregating) or the entry's value (Map with a
	// user key) equals Bytes. Refused for lists and whole maps.
	PreEqual PreKind = 3
	// PreVersion: the version equals Version. Refused for lists and whole maps.
	PreVersion PreKind = 4
	// PreNull: the map entry is present and null.
	PreNull PreKind = 5
	// PreUnchanged: the rows of the Answer.ReadSet in Bytes are as they were. It needs cluster version 5.
	PreUnchanged PreKind = 6
)

// Precondition must hold on the state before the request's first mutation.
type Precondition struct {
	State      engine.FamilyID
	Kind       PreKind
	Group      keygroup.Group
	Key        []byte
	Namespace  Namespace
	HasUserKey bool // Map: the entry, not the whole map
	UserKey    []byte
	Bytes      []byte
	Version    uint64
}

// Stamp is what a leader and the log give to a mutation: the shard sequence of
// the request (rule W6) and the shard clock in milliseconds (rule W5).
type Stamp struct {
	Sequence uint64
	ClockMs  uint64
	// Session and Incarnation are the request's. They own the branches that it opens.
	Session, Incarnation uint64

	timestamp uint64 // of the values that are written; set by Apply
	dropped   *int   // counts the batch's bytes that delete expired values; set by ApplyMeasured
}

// QueryKind is what a read asks for.
type QueryKind uint8

const (
	// QueryGet: the value (Value), the result (Reducing, Aggregating), or the
	// entry of UserKey (Map).
	QueryGet QueryKind = 1
	// QueryContains: whether the user key is present (Map).
	QueryContains QueryKind = 2
	// QueryIsEmpty: whether there is nothing (any kind).
	QueryIsEmpty QueryKind = 3
	// QueryPage: a page of elements (List) or entries (Map) in order, after
	// Cursor, at most Limit and at most PageBytes.
	QueryPage QueryKind = 4
	// QueryAccumulator: the stored accumulator's bytes and version.
	QueryAccumulator QueryKind = 5
	// QueryBranchGet: an entry without user key for each of Branch.Keys, null where the key is
	// absent. Beyond PageBytes the later keys are left unanswered.
	QueryBranchGet QueryKind = 6
	// QueryBranchRange: a page of entries in order. Next is the Branch.From of the next page.
	QueryBranchRange QueryKind = 7
	// QueryRange is QueryPage with Range and Reverse.
	QueryRange QueryKind = 8
	// These have a GroupQuery and get a GroupAnswer. The watermark is in Answer.Timestamp.
	QueryOwners    QueryKind = 9
	QueryDueTimers QueryKind = 10
	QueryChanges   QueryKind = 11
	QueryWatermark QueryKind = 12
	// These two also have a Cursor. Spans are in Answer.Elements.
	QuerySpans       QueryKind = 13
	QuerySweepTimers QueryKind = 14
)

// Query is one point read, or one page of a list or map.
type Query struct {
	State     engine.FamilyID
	Kind      QueryKind
	Group     keygroup.Group
	Key       []byte
	Namespace Namespace
	UserKey   []byte
	Cursor    []byte // opaque, from Answer.Next
	Limit     int    // 0 = the default
	PageBytes int    // 0 = the default
	KeysOnly  bool   // Map pages: leave the values out
	Branch    *BranchQuery
	Range     KeyRange
	Reverse   bool
	Groups    *GroupQuery
	Tentative *Tentative
}

// Answer is the result of a Query.
type Answer struct {
	Found    bool
	Null     bool
	Value    []byte
	Version  uint64
	Elements [][]byte
	Entries  []Entry
	// Next continues the page; nil at the end.
	Next []byte
	// Timestamp is the event time plus 1, for QueryAccumulator with a TTL in event time.
	Timestamp uint64
	Groups    *GroupAnswer
	ReadSet   []byte // of a tentative query
}

// ScanQuery lists keys, or all entries, of a state over a range of key groups,
// in order of (group, key, namespace, user key).
type ScanQuery struct {
	State engine.FamilyID
	Range keygroup.Range
	// Namespace restricts the scan when Filter is set.
	Filter    bool
	Namespace Namespace
	KeysOnly  bool   // each (key, namespace) once, without values
	Cursor    []byte // opaque
	Limit     int
	PageBytes int
	// Holders lists the branches and marks of a branched state, which has no other scan.
	Holders bool
	// Expiry asks for ScanItem.Expires.
	Expiry bool
}

// ScanItem is one item of a scan. For a list Value is one element; for
// Reducing and Aggregating it is the result.
type ScanItem struct {
	Group     keygroup.Group
	Key       []byte
	Namespace Namespace
	Entry     Entry   // UserKey is set for maps only
	Holder    *Holder // in place of Entry, with ScanQuery.Holders
	// Expires is when the item expires, in ms plus 1, or 0.
	Expires uint64
}
