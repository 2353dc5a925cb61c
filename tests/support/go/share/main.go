// Members of a share group, with franz-go. tests/compat/share-groups/members.py describes the arguments and the output.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	. "highwater/clients/matrix"
)

const (
	workTime    = 10 * time.Millisecond
	recordLimit = 7
	jobTime     = 50 * time.Millisecond
	restartStep = 2 * time.Second
)

var statuses = map[byte]kgo.AckStatus{'a': kgo.AckAccept, 'r': kgo.AckRelease, 'x': kgo.AckReject}

func main() {
	bootstrap, queue, mode := os.Args[1], os.Args[2], os.Args[3]
	count, err := strconv.Atoi(os.Args[4])
	Must(err)

	options := []kgo.Opt{
		kgo.SeedBrokers(strings.Split(bootstrap, ",")...),
		kgo.ShareGroup(queue),
		kgo.ConsumeTopics(queue),
		kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) { report(results.Error()) }),
	}
	if mode == "record_limit" {
		options = append(options, kgo.ShareMaxRecords(recordLimit), kgo.ShareMaxRecordsStrict())
	}

	ctx, stop := context.WithCancel(context.Background())
	var members sync.WaitGroup
	for member := range count {
		members.Go(func() { run(ctx, member, count, mode, options) })
	}
	_, err = io.ReadAll(os.Stdin)
	Must(err)
	stop()
	members.Wait()
}

func run(ctx context.Context, member, count int, mode string, options []kgo.Opt) {
	if mode != "restarting" {
		consume(ctx, member, mode, options)
		return
	}
	for steps := member + 1; ctx.Err() == nil; steps = count {
		untilRestart, cancel := context.WithTimeout(ctx, time.Duration(steps)*restartStep)
		consume(untilRestart, member, mode, options)
		cancel()
	}
}

func consume(ctx context.Context, member int, mode string, options []kgo.Opt) {
	client, err := kgo.NewClient(options...)
	Must(err)
	defer client.Close()

	for ctx.Err() == nil {
		fetches := client.PollFetches(ctx)
		received := time.Now().UnixMicro()
		fetches.EachError(func(_ string, _ int32, err error) { report(err) })
		time.Sleep(workTime)

		for _, record := range fetches.Records() {
			if mode == "restarting" {
				if ctx.Err() != nil {
					return
				}
				time.Sleep(jobTime)
			}
			count := int(record.DeliveryCount())
			fmt.Println(member, record.Partition, record.Offset, count, received, time.Now().UnixMicro(),
				string(record.Key), string(record.Value))
			if mode != "implicit" {
				script, _, _ := strings.Cut(string(record.Value), ":")
				record.Ack(statuses[script[min(count, len(script))-1]])
			}
		}
		if mode != "implicit" {
			report(client.FlushAcks(ctx))
		}
	}
}

func report(err error) {
	if err != nil && !errors.Is(err, context.Canceled) && !errors.Is(err, context.DeadlineExceeded) {
		fmt.Println("error", err)
	}
}
