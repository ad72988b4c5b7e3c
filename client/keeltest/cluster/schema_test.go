package cluster

import (
	"errors"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	keel "github.com/keelstate/keelstate/client"
)

func conflictsAt(t *testing.T, err error, field string) {
	t.Helper()
	if e, ok := errors.AsType[*keel.Error](err); !ok || !errors.Is(err, keel.ErrConflict) || e.Field != field {
		t.Errorf("got %v, want a conflict at %s", err, field)
	}
}

func TestSchemasAndUserFunctionsSurviveRollbackAndRestore(t *testing.T) {
	t.Parallel()
	type first struct {
		Name string
		Home struct{ Zip int }
	}
	type second struct{ Name, Mail string }
	type reused struct{ Home struct{ Zip string } }
	for engine, savepoint := range map[string]bool{"mem": true, "rocks": false} {
		t.Run(engine, func(t *testing.T) {
			t.Parallel()
			c, ctx := New(t, Options{Nodes: 1, Shards: 3, Engine: engine}), testContext(t, 3*time.Minute)
			k := c.Client()
			old := must[*keel.Value[first]](t)(keel.DeclareValue(ctx, funcSpace(k), "users", keel.Struct[first]()))
			_, err := keel.OpenValue(ctx, funcSpace(k), "users", keel.Struct[second]())
			conflictsAt(t, err, "schema.Mail")
			must[*keel.Value[second]](t)(keel.DeclareValue(ctx, funcSpace(k), "users", keel.Struct[second]()))
			must[keel.Token](t)(old.Set(ctx, "k", first{Name: "Ann"}))
			must[keel.Token](t)(bracketing(ctx, t, funcSpace(k)).Add(ctx, "k", "a"))
			saved := taken(ctx, t, k, savepoint)
			asSaved := func(k *keel.Client) {
				t.Helper()
				_, err := keel.DeclareValue(ctx, funcSpace(k), "users", keel.Struct[reused]())
				conflictsAt(t, err, "schema.Home.Zip")
				d := must[*keel.Value[first]](t)(keel.DeclareValue(ctx, funcSpace(k), "users", keel.Struct[first]())).Declaration()
				if again, _, err := k.Declare(ctx, keel.Declaration{Keyspace: d.Keyspace, Name: d.Name, Kind: d.Kind, KeyType: d.KeyType, ValueType: d.ValueType}); err != nil || again != d || d.CodecVersion != 2 {
					t.Errorf("declared as %+v, and without a schema as %+v, %v", d, again, err)
				}
				users := must[*keel.Value[second]](t)(keel.OpenValue(ctx, funcSpace(k), "users", keel.Struct[second]()))
				if got, _, err := users.Get(ctx, "k"); err != nil || got != (second{Name: "Ann"}) {
					t.Errorf("got %+v, %v", got, err)
				}
				must[keel.Token](t)(users.Set(ctx, "k", second{Name: "Bob"}))
				r := bracketing(ctx, t, funcSpace(k))
				must[keel.Token](t)(r.Add(ctx, "k", "b"))
				reducedTo(ctx, t, r, "(a b)")
			}
			asSaved(k)
			rollBack(t, ctx, k, saved.GetNumber())
			c.Restart(0)
			asSaved(c.Client())
			asSaved(New(t, Options{Nodes: 1, Shards: 2, Engine: engine, Beside: c, Restore: saved.GetUri()}).Client())
		})
	}
}

// Duration is Int64Value with field 1 renamed and field 2 added.
func TestOldProtobufWriterKeepsNewFields(t *testing.T) {
	t.Parallel()
	space, ctx := funcSpace(New(t, Options{Nodes: 1}).Client()), testContext(t, 3*time.Minute)
	type older = *wrapperspb.Int64Value
	type newer = *durationpb.Duration
	old := must[*keel.Value[older]](t)(keel.DeclareValue(ctx, space, "v", keel.Proto(older(nil))))
	current := must[*keel.Value[newer]](t)(keel.DeclareValue(ctx, space, "v", keel.Proto(newer(nil))))
	must[keel.Token](t)(current.Set(ctx, "k", &durationpb.Duration{Seconds: 1, Nanos: 7}))
	v := must[keel.Item[older]](t)(old.Load(ctx, "k")).Value
	v.Value++
	must[keel.Token](t)(old.Set(ctx, "k", v))
	if got, _, err := current.Get(ctx, "k"); err != nil || got.AsDuration() != 2*time.Second+7 {
		t.Errorf("got %v, %v", got, err)
	}
	_, err := keel.DeclareValue(ctx, space, "v", keel.Proto(&wrapperspb.StringValue{}))
	conflictsAt(t, err, "schema.value")
	if _, err := old.Set(ctx, "k", nil); !errors.Is(err, keel.ErrInvalid) {
		t.Errorf("a nil message: %v", err)
	}
	if _, err := keel.DeclareMap(ctx, space, "m", keel.Proto(v), keel.String); !errors.Is(err, keel.ErrInvalid) {
		t.Errorf("a message as key: %v", err)
	}
}
