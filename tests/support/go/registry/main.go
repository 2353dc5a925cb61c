// franz-go's client for schema registries: registry URL. See ../../../compat/registry/run.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"reflect"

	"github.com/twmb/franz-go/pkg/sr"
)

const subject = "go-value"

var customer = sr.Schema{Schema: `{"type":"record","name":"GoCustomer","fields":[]}`}

func main() {
	ctx, client := context.Background(), connect("CLIENT")
	must(client.CreateSchema(ctx, "go-customer", customer))
	first := must(client.CreateSchema(ctx, subject, order("int")))
	equal(must(client.SchemaByID(ctx, first.ID)), order("int"))
	equal(must(client.SchemaTextByID(ctx, first.ID)), order("int").Schema)
	equal(must(client.SchemaByGUID(ctx, first.GUID)).Schema, order("int"))
	equal(must(client.LookupSchema(ctx, subject, order("int"))).Version, 1)

	level := client.SetCompatibility(ctx, sr.SetCompatibility{Level: sr.CompatBackwardTransitive}, subject)[0]
	equal(must(level.Level, level.Err), sr.CompatBackwardTransitive)
	equal(must(client.CheckCompatibility(ctx, subject, -1, order("long"))).Is, true)
	second := must(client.CreateSchema(ctx, subject, order("long")))
	rejected(409)(client.CreateSchema(ctx, subject, order("string")))
	equal(len(must(client.SchemaReferences(ctx, "go-customer", 1))), 2)
	equal(client.ResetCompatibility(ctx, subject)[0].Err, nil)

	// A context has its own subjects and ids.
	inside := sr.InContext(ctx, ".go")
	temporary := must(client.CreateSchema(inside, subject, customer))
	equal(must(client.SchemaByID(inside, temporary.ID)), customer)
	equal(len(must(client.Subjects(inside))), 1)
	rejected(40405)(client.DeleteSubject(inside, subject, sr.HardDelete))
	must(client.DeleteSubject(inside, subject, sr.SoftDelete))
	must(client.DeleteSubject(inside, subject, sr.HardDelete))
	rejected(40403)(client.SchemaByID(inside, temporary.ID))
	equal(client.DeleteContext(ctx, ".go"), nil)

	if os.Getenv("DENIED_USER") != "" {
		rejected(40301)(connect("DENIED").SchemaByID(ctx, first.ID))
		rejected(40301)(connect("DENIED").CreateSchema(ctx, subject, customer))
	}
	fmt.Println(first.ID, second.ID)
}

func connect(login string) *sr.Client {
	options := []sr.ClientOpt{sr.URLs(os.Args[1])}
	if authority := os.Getenv("CLIENT_CA"); authority != "" {
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM(must(os.ReadFile(authority)))
		options = append(options, sr.DialTLSConfig(&tls.Config{RootCAs: roots}),
			sr.BasicAuth(os.Getenv(login+"_USER"), os.Getenv(login+"_PASSWORD")))
	}
	return must(sr.NewClient(options...))
}

func order(amount string) sr.Schema {
	fields := `[{"name":"customer","type":"GoCustomer"},{"name":"amount","type":"` + amount + `"}]`
	return sr.Schema{
		Schema:     `{"type":"record","name":"GoOrder","fields":` + fields + `}`,
		References: []sr.SchemaReference{{Name: "GoCustomer", Subject: "go-customer", Version: 1}},
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func equal(got, expected any) {
	if !reflect.DeepEqual(got, expected) {
		panic(fmt.Sprintf("got %v, expected %v", got, expected))
	}
}

func rejected(code int) func(any, error) {
	return func(_ any, err error) {
		var response *sr.ResponseError
		if !errors.As(err, &response) || response.ErrorCode != code {
			panic(fmt.Sprintf("got %v, expected the error %d", err, code))
		}
	}
}
