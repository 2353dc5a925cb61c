// Queries with pgx, which prepares every statement and uses the binary format. PGHOST and its kin name the server.
package main

import (
	"context"
	"log"
	"reflect"
	"time"

	"github.com/jackc/pgx/v5"
)

type order struct {
	ID      int32
	Item    string
	Price   float64
	Placed  time.Time
	Tags    []string
	Address map[string]int
}

func main() {
	ctx := context.Background()
	connection := must(pgx.Connect(ctx, ""))
	defer connection.Close(ctx)
	expect(connection.Ping(ctx), nil)

	rows := must(connection.Query(ctx, "SELECT tablename FROM pg_tables WHERE schemaname = $1 ORDER BY 1", "public"))
	expect(must(pgx.CollectRows(rows, pgx.RowTo[string])), []string{"clicks", "ksql_processing_log", "orders", "stock"})

	placed := time.Date(2024, 3, 1, 0, 0, 0, 0, time.UTC)
	query := "SELECT * FROM orders WHERE id = ANY($1) AND placed >= $2 LIMIT $3"
	rows = must(connection.Query(ctx, query, []int32{1, 2}, placed, 10))
	jam := order{2, "jam", 12.3, placed, []string{"red", "sweet"}, map[string]int{"zip": 20}}
	expect(must(pgx.CollectRows(rows, pgx.RowToStructByName[order])), []order{jam})
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Panic(err)
	}
	return value
}

func expect(found, expected any) {
	if !reflect.DeepEqual(found, expected) {
		log.Panicf("%v instead of %v", found, expected)
	}
}
