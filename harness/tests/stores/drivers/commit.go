// Commits a prepared insert. The driver closes the statement just before, in a packet that gets no reply.
package main

import (
	"database/sql"
	"log"

	_ "github.com/go-sql-driver/mysql"
)

func main() {
	db, _ := sql.Open("mysql", "root@tcp(n1)/test")
	tx, err := db.Begin()
	if err == nil {
		_, err = tx.Exec("INSERT INTO t VALUES (?)", 1)
	}
	if err == nil {
		err = tx.Commit()
	}
	if err != nil {
		log.Fatal(err)
	}
}
