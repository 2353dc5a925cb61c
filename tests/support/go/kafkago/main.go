// Reads a topic with segmentio/kafka-go, in a group of the same name, until it is killed: kafkago BOOTSTRAP TOPIC [write].
// It prints "read PARTITION OFFSET VALUE". With "write" it also writes numbers, and prints "ack VALUE" or "error REASON".
package main

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/segmentio/kafka-go"
)

const pause = 50 * time.Millisecond

func main() {
	brokers := strings.Split(os.Args[1], ",")
	topic := os.Args[2]
	if slices.Contains(os.Args[3:], "write") {
		go write(brokers, topic)
	}

	reader := kafka.NewReader(kafka.ReaderConfig{Brokers: brokers, Topic: topic, GroupID: topic})
	for {
		message, err := reader.FetchMessage(context.Background())
		if err == nil {
			fmt.Println("read", message.Partition, message.Offset, string(message.Value))
			err = reader.CommitMessages(context.Background(), message)
		}
		if err != nil {
			fmt.Println("error", err)
		}
	}
}

func write(brokers []string, topic string) {
	// This constructor defaults to acks=all. A literal Writer asks for no acknowledgement.
	writer := kafka.NewWriter(kafka.WriterConfig{Brokers: brokers, Topic: topic})
	for number := 0; ; number++ {
		go func() {
			message := kafka.Message{Value: []byte(strconv.Itoa(number))}
			if err := writer.WriteMessages(context.Background(), message); err != nil {
				fmt.Println("error", err)
				return
			}
			fmt.Println("ack", number)
		}()
		time.Sleep(pause)
	}
}
