// Copies "input" to the topic NAME in transactions: copier BOOTSTRAP NAME PROTOCOL. Any error ends it.
package main

import (
	"context"
	"log"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	name, ctx := os.Args[2], context.Background()
	options := []kgo.Opt{kgo.SeedBrokers(strings.Split(os.Args[1], ",")...), kgo.TransactionalID(name),
		kgo.ConsumerGroup(name), kgo.ConsumeTopics("input"), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.SessionTimeout(6 * time.Second), kgo.HeartbeatInterval(time.Second), kgo.MetadataMinAge(250 * time.Millisecond)}
	if os.Args[3] == "consumer" {
		options = append(options, kgo.ServerSideBalancer())
	}
	session, err := kgo.NewGroupTransactSession(options...)
	must(err)
	// Ends what an earlier process has left open, whose offsets this one would wait for.
	_, _, err = session.Client().ProducerID(ctx)
	must(err)
	for {
		var copies []*kgo.Record
		session.PollFetches(ctx).EachRecord(func(record *kgo.Record) {
			copies = append(copies, &kgo.Record{Topic: name, Key: record.Value, Value: record.Value})
		})
		must(session.Begin())
		must(session.ProduceSync(ctx, copies...).FirstErr())
		_, err := session.End(ctx, kgo.TryCommit)
		must(err)
	}
}
