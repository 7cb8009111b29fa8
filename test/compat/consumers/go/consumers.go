// Ordinary users of etcd's Go client: watchers, sessions and readers. Each line of the input starts
// one client, and each line of the output is a message that a consumer has received. audience.ts
// writes the input, and record.ts describes the output. The program ends with its input.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"net"
	"os"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
)

const (
	// A client with one endpoint must not give up before this deadline.
	deadline = time.Minute
	// Longer than any fault, so that no session may expire.
	sessionSeconds = 60
	// The pause between two gets, and between two progress requests.
	interval = 500 * time.Millisecond
	// The pause between two questions on a bare stream.
	bareInterval = 50 * time.Millisecond
	// A slow reader needs several seconds for the values that are written just before a fault.
	slowBytesPerSecond = 128 << 10
)

type watcher struct {
	Name           string
	Prefix         string
	Revision       int64
	ProgressNotify bool
}

type order struct {
	Name             string
	Kind             string
	Endpoints        []string
	User             string
	Password         string
	MemberID         uint64 `json:",string"`
	RequiresLeader   bool
	RequestsProgress bool
	IsSlow           bool
	Turn             int
	Watchers         []watcher
	// A member of etcd can refuse a token that another member has only just issued.
	RefusesFreshTokens bool
}

type fields map[string]any

var output sync.Mutex

func report(name, kind string, message fields) {
	message["name"] = name
	message["kind"] = kind
	message["atMs"] = time.Now().UnixMilli()
	output.Lock()
	defer output.Unlock()
	fmt.Println(string(must(json.Marshal(message))))
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Panic(err)
	}
	return value
}

// The client buffers responses without a limit, so only a slow connection holds the server up.
type slowConn struct{ net.Conn }

func (c slowConn) Read(buffer []byte) (int, error) {
	count, err := c.Conn.Read(buffer)
	time.Sleep(time.Duration(count) * time.Second / slowBytesPerSecond)
	return count, err
}

func dialSlowly(_ context.Context, address string) (net.Conn, error) {
	conn, err := net.Dial("tcp", address)
	return slowConn{conn}, err
}

func connect(o order) *clientv3.Client {
	config := clientv3.Config{Endpoints: o.Endpoints, Username: o.User, Password: o.Password}
	config.Logger = zap.NewNop()
	// This also bounds the first renewal of a session, which is slow while all clients start.
	config.DialTimeout = deadline
	if o.IsSlow {
		config.DialOptions = []grpc.DialOption{grpc.WithContextDialer(dialSlowly)}
	}
	client := must(clientv3.New(config))
	// The round robin is even only when all connections are ready.
	for seen := map[uint64]bool{}; len(seen) < len(o.Endpoints); {
		seen[nextMember(client)] = true
	}
	return client
}

// Takes one turn of the round robin, and returns the member that has answered.
func nextMember(client *clientv3.Client) uint64 {
	return must(client.Get(context.Background(), "/", clientv3.WithSerializable())).Header.MemberId
}

func create(ctx context.Context, client *clientv3.Client, w watcher) (clientv3.WatchChan, clientv3.WatchResponse) {
	options := []clientv3.OpOption{clientv3.WithPrefix(), clientv3.WithRev(w.Revision), clientv3.WithCreatedNotify()}
	if w.ProgressNotify {
		options = append(options, clientv3.WithProgressNotify())
	}
	responses := client.Watch(ctx, w.Prefix, options...)
	return responses, <-responses
}

// Opens streams until one is at the chosen member. Watches with equal metadata share a stream.
func watch(ctx context.Context, o order) {
	client := connect(o)
	for attempt := 0; ; attempt++ {
		stream, cancel := context.WithCancel(metadata.AppendToOutgoingContext(ctx, "attempt", fmt.Sprint(attempt)))
		responses, created := create(stream, client, o.Watchers[0])
		isTooSoon := o.RefusesFreshTokens && strings.Contains(fmt.Sprint(created.Err()), "invalid auth token")
		if isTooSoon || o.MemberID != 0 && must(created, created.Err()).Header.MemberId != o.MemberID {
			cancel()
			continue
		}
		defer cancel()
		var all sync.WaitGroup
		start := func(name string, responses clientv3.WatchChan, created clientv3.WatchResponse) {
			must(created, created.Err())
			report(name, "started", fields{})
			all.Go(func() { consume(name, responses) })
		}
		start(o.Watchers[0].Name, responses, created)
		for _, w := range o.Watchers[1:] {
			responses, created := create(stream, client, w)
			start(w.Name, responses, created)
		}
		if o.RequestsProgress {
			go requestProgress(stream, client)
		}
		all.Wait()
		return
	}
}

func requestProgress(stream context.Context, client *clientv3.Client) {
	for stream.Err() == nil && client.RequestProgress(stream) == nil {
		time.Sleep(interval)
	}
}

func consume(name string, responses clientv3.WatchChan) {
	for response := range responses {
		if err := response.Err(); err != nil {
			report(name, "ended", fields{"error": err.Error()})
			return
		}
		if len(response.Events) == 0 {
			report(name, "progress", fields{"revision": response.Header.Revision})
		}
		for _, event := range response.Events {
			report(name, "event", fields{"revision": event.Kv.ModRevision})
		}
	}
	report(name, "ended", fields{"error": "the channel was closed"})
}

// A session does not tell where its stream is. Of three with different turns, one is at each member.
func keepSession(ctx context.Context, o order) {
	client := connect(o)
	for o.MemberID != 0 && nextMember(client) != o.MemberID {
	}
	for range o.Turn {
		nextMember(client)
	}
	session := must(concurrency.NewSession(client, concurrency.WithContext(ctx), concurrency.WithTTL(sessionSeconds)))
	report(o.Name, "started", fields{})
	<-session.Done()
	report(o.Name, "ended", fields{"error": "the session is done"})
}

func read(ctx context.Context, o order) {
	client := connect(o)
	report(o.Name, "started", fields{})
	for range time.Tick(interval) {
		go func() {
			limited, cancel := context.WithTimeout(ctx, deadline)
			defer cancel()
			sentMs := time.Now().UnixMilli()
			report(o.Name, "sent", fields{"sentMs": sentMs})
			if _, err := client.Get(limited, "/"); err != nil {
				report(o.Name, "failed", fields{"sentMs": sentMs, "error": err.Error()})
			} else {
				report(o.Name, "answered", fields{"sentMs": sentMs})
			}
		}()
	}
}

// A member redirects no bare gRPC stub, so this stream shows how long the member keeps old streams.
func keepBareStream(ctx context.Context, o order) {
	conn := must(grpc.Dial(o.Endpoints[0], grpc.WithTransportCredentials(insecure.NewCredentials())))
	stream := must(pb.NewWatchClient(conn).Watch(ctx))
	// A member refuses an empty range at once, and keeps the stream.
	emptyRange := &pb.WatchCreateRequest{Key: []byte("b"), RangeEnd: []byte("a")}
	question := &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: emptyRange}}
	report(o.Name, "started", fields{})
	for range time.Tick(bareInterval) {
		askedMs := time.Now().UnixMilli()
		// If the stream has ended, Recv returns the reason.
		_ = stream.Send(question)
		if _, err := stream.Recv(); err != nil {
			report(o.Name, "ended", fields{"error": err.Error()})
			return
		}
		report(o.Name, "alive", fields{"askedMs": askedMs})
	}
}

func main() {
	kinds := map[string]func(context.Context, order){
		"bare":    keepBareStream,
		"watch":   watch,
		"session": keepSession,
		"gets":    read,
	}
	for input := json.NewDecoder(os.Stdin); input.More(); {
		var o order
		if err := input.Decode(&o); err != nil {
			log.Panic(err)
		}
		ctx := context.Background()
		if o.RequiresLeader {
			ctx = clientv3.WithRequireLeader(ctx)
		}
		go kinds[o.Kind](ctx, o)
	}
}
