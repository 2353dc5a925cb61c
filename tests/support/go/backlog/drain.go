package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const stepTimeout = 90 * time.Second

// A ledger verifies the deliveries to all consumers.
type ledger struct {
	delivered []atomic.Bool   // by serial
	nextRank  []atomic.Uint32 // by key
	processed atomic.Int64
	released  atomic.Int64
}

func drain() {
	// The live heap is small, so the default would collect after every few fetches.
	debug.SetGCPercent(-1)
	debug.SetMemoryLimit(192 << 20)

	admin := connect()
	configure(admin, append(flag.Args(), "share.auto.offset.reset=earliest"))
	members := make([]*kgo.Client, *consumers)
	for index := range members {
		members[index] = join()
	}
	await("assignment", func() error { return verifyAssignment(admin) })
	book := ledger{delivered: make([]atomic.Bool, *records), nextRank: make([]atomic.Uint32, *keys)}
	endStep("joined")

	ctx, finish := context.WithTimeout(context.Background(), stepTimeout)
	defer finish()
	var workers sync.WaitGroup
	for _, member := range members {
		workers.Go(func() { book.consume(ctx, member, finish) })
	}
	workers.Wait()
	if count := book.processed.Load(); count != int64(*records) {
		log.Fatalf("only %d of %d records were processed in %v", count, *records, stepTimeout)
	}
	endStep("processed")

	ctx, cancel := context.WithTimeout(context.Background(), stepTimeout)
	defer cancel()
	for _, member := range members {
		workers.Go(func() { check("flush the acknowledgements", member.FlushAcks(ctx)) })
	}
	workers.Wait()
	await("lag", func() error { return verifyLag(admin, book.released.Load()) })
	endStep("confirmed")

	for _, member := range members {
		workers.Go(member.Close)
	}
	workers.Wait()
}

// join starts a consumer that fetches as Java's does: only during a poll, and with the previous poll's acknowledgements.
// With prefetching, acknowledgements would queue behind a fetch that waits for the locks that they free.
func join() *kgo.Client {
	var hooks []kgo.Hook
	if *work == 0 && *releaseEvery == 0 {
		hooks = append(hooks, acceptOnArrival{})
	}
	return connect(kgo.ShareGroup(*group), kgo.ConsumeTopics(*topic), kgo.FetchMaxBytes(int32(*fetchBytes)),
		kgo.MaxConcurrentFetches(0), kgo.FetchMaxWait(500*time.Millisecond), kgo.WithHooks(hooks...),
		kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) { check("acknowledge", results.Error()) }))
}

// acceptOnArrival closes a race in franz-go, which sometimes sends the next fetch just before a poll returns.
// Without the acknowledgements, that fetch would stall Kafka's window of the partition until it times out.
type acceptOnArrival struct{}

func (acceptOnArrival) OnFetchRecordBuffered(record *kgo.Record) { record.Ack(kgo.AckAccept) }

func (l *ledger) consume(ctx context.Context, member *kgo.Client, finish func()) {
	for {
		fetches := member.PollFetches(ctx)
		if ctx.Err() != nil && fetches.Empty() {
			return
		}
		check("fetch", fetches.Err())
		fetches.EachRecord(l.begin)

		// A single sleep overshoots only once.
		count := fetches.NumRecords()
		time.Sleep(time.Duration(count) * *work)

		fetches.EachRecord(l.end)
		member.MarkAcks(kgo.AckAccept)
		if l.processed.Add(int64(count)) == int64(*records) {
			finish()
			return
		}
	}
}

func (l *ledger) begin(record *kgo.Record) {
	found := labelOf(record)
	if l.delivered[found.serial].Swap(true) {
		log.Fatalf("offset %d of partition %d was delivered twice", record.Offset, record.Partition)
	}
	if *keys > 0 && l.nextRank[found.key].Load() != found.rank {
		log.Fatalf("offset %d was delivered before the previous record of %s was processed", record.Offset, record.Key)
	}
}

func (l *ledger) end(record *kgo.Record) {
	found := labelOf(record)
	if *releaseEvery > 0 && int(found.serial)%*releaseEvery == 0 {
		record.Ack(kgo.AckRelease)
		l.released.Add(1)
	} else if *keys > 0 {
		l.nextRank[found.key].Add(1)
	}
}

func configure(admin *kgo.Client, settings []string) {
	resource := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: *group}
	for _, setting := range settings {
		name, value, _ := strings.Cut(setting, "=")
		resource.Configs = append(resource.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: name, Value: &value})
	}

	request := kmsg.NewPtrIncrementalAlterConfigsRequest()
	request.Resources = append(request.Resources, resource)
	response, err := request.RequestWith(context.Background(), admin)
	check("configure the group", err)
	check("configure the group", kerr.ErrorForCode(response.Resources[0].ErrorCode))
}

func verifyAssignment(admin *kgo.Client) error {
	request := kmsg.NewPtrShareGroupDescribeRequest()
	request.GroupIDs = []string{*group}
	response, err := request.RequestWith(context.Background(), admin)
	if err != nil {
		return err
	}
	described := response.Groups[0]
	if err := kerr.ErrorForCode(described.ErrorCode); err != nil {
		return err
	}

	settled := 0
	for _, member := range described.Members {
		if member.MemberEpoch == described.GroupEpoch && len(member.Assignment.TopicPartitions) > 0 {
			settled++
		}
	}
	if settled != *consumers {
		return fmt.Errorf("%d of %d members have partitions in epoch %d", settled, *consumers, described.GroupEpoch)
	}
	return nil
}

func verifyLag(admin *kgo.Client, expected int64) error {
	described, err := kadm.NewClient(admin).DescribeShareGroupOffsets(context.Background(), *group)
	if err := errors.Join(err, described.Error()); err != nil {
		return err
	}

	var lag int64
	for partition := range int32(*partitions) {
		offset, found := described[*group].Offsets.Lookup(*topic, partition)
		if !found || offset.Err != nil || offset.Lag < 0 {
			return fmt.Errorf("unknown for partition %d: %+v", partition, offset)
		}
		lag += offset.Lag
	}
	if lag != expected {
		return fmt.Errorf("%d records instead of %d", lag, expected)
	}
	return nil
}

func await(subject string, verify func() error) {
	deadline := time.Now().Add(stepTimeout)
	for err := verify(); err != nil; err = verify() {
		if time.Now().After(deadline) {
			check(subject, err)
		}
		time.Sleep(250 * time.Millisecond)
	}
}

// endStep reports a step and waits for an empty line. The process ends with its input.
func endStep(name string) {
	fmt.Println(name)
	if _, err := os.Stdin.Read(make([]byte, 1)); err != nil {
		os.Exit(0)
	}
}
