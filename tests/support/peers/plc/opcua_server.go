// An OPC UA server on loopback, with gopcua: PORT FOLDER. It keeps no queue, no history and no notification.
// Its counter steps twice a second, and each step is logged as "VALUE TIME" before it is made.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/gopcua/opcua/id"
	"github.com/gopcua/opcua/server"
	"github.com/gopcua/opcua/ua"
)

func main() {
	port, _ := strconv.Atoi(os.Args[1])
	steps, err := os.OpenFile(os.Args[2]+"/steps", os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		log.Fatal(err)
	}
	s := server.New(
		server.EnableSecurity("None", ua.MessageSecurityModeNone),
		server.EnableAuthMode(ua.UserTokenTypeAnonymous),
		server.EndPoint("127.0.0.1", port),
	)
	var stepped atomic.Int64
	step := func() {
		now := time.Now().UnixMilli()
		fmt.Fprintln(steps, now%1e9, now)
		stepped.Store(now)
	}
	step()
	names := server.NewNodeNameSpace(s, "Line")
	root, _ := s.Namespace(0)
	root.Objects().AddRef(names.Objects(), id.HasComponent, true)
	counter := names.AddNewVariableStringNode("v0", func() *ua.DataValue {
		now := stepped.Load()
		value := server.DataValueFromValue(float64(now % 1e9))
		value.SourceTimestamp = time.UnixMilli(now)
		value.UpdateMask()
		return value
	})
	names.Objects().AddRef(counter, id.HasComponent, true)
	if err := s.Start(context.Background()); err != nil {
		log.Fatal(err)
	}
	for range time.Tick(500 * time.Millisecond) {
		if _, err := os.Stat(os.Args[2] + "/hold"); err != nil {
			step()
			s.ChangeNotification(counter.ID())
		}
	}
}
