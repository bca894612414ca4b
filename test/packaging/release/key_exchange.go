// Command key_exchange prints the key exchange that each address chooses, when offered the defaults of Go, as by etcd.
package main

import (
	"crypto/tls"
	"fmt"
	"log"
	"os"
)

func main() {
	for _, address := range os.Args[1:] {
		connection, err := tls.Dial("tcp", address, &tls.Config{InsecureSkipVerify: true})
		if err != nil {
			log.Fatal(address, ": ", err)
		}
		fmt.Println(connection.ConnectionState().CurveID)
	}
}
