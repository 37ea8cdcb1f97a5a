// Publishes an event, finds it, and sees it arrive in a tail. See docs/getting-started/clients.md.
package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"log"
	"net/http"
	"os"
	"time"

	"connectrpc.com/connect"
	"github.com/cloudevents/sdk-go/binding/format/protobuf/v2/pb"
	"google.golang.org/protobuf/types/known/timestamppb"

	weirv1 "example.com/shop/gen/weir/v1"
	"example.com/shop/gen/weir/v1/weirv1connect"
)

// bearer adds the token to every request.
type bearer string

func (token bearer) Do(request *http.Request) (*http.Response, error) {
	request.Header.Set("Authorization", "Bearer "+string(token))
	return http.DefaultClient.Do(request)
}

func main() {
	if err := run(); err != nil {
		log.Fatal(err)
	}
}

func run() error {
	client, url := bearer(os.Getenv("WEIR_TOKEN")), cmp.Or(os.Getenv("WEIR_URL"), "http://127.0.0.1:8080")
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()

	event := &pb.CloudEvent{
		Id:          rand.Text(),
		Source:      "/examples/go",
		SpecVersion: "1.0",
		Type:        "com.example.order.placed",
		Attributes: map[string]*pb.CloudEventAttributeValue{
			"time":            {Attr: &pb.CloudEventAttributeValue_CeTimestamp{CeTimestamp: timestamppb.Now()}},
			"datacontenttype": {Attr: &pb.CloudEventAttributeValue_CeString{CeString: "application/json"}},
		},
		Data: &pb.CloudEvent_TextData{TextData: `{"amount":120}`},
	}
	onlyThis := fmt.Sprintf("id = %q data.amount > 100", event.Id)

	tail, err := weirv1connect.NewTailServiceClient(client, url).
		TailEvents(ctx, connect.NewRequest(&weirv1.TailEventsRequest{Filter: onlyThis, WithData: true}))
	if err != nil {
		return err
	}
	// The first message says that the tail is open.
	if !tail.Receive() {
		return tail.Err()
	}

	created, err := weirv1connect.NewIngestServiceClient(client, url).
		CreateEvent(ctx, connect.NewRequest(&weirv1.CreateEventRequest{Event: event, WaitFor: weirv1.Stage_STAGE_STORED}))
	if err != nil {
		return err
	}
	fmt.Println("published", created.Msg.Receipt.Name)

	page, err := weirv1connect.NewSearchServiceClient(client, url).
		SearchEvents(ctx, connect.NewRequest(&weirv1.SearchEventsRequest{Filter: onlyThis}))
	if err != nil {
		return err
	}
	for _, found := range page.Msg.Events {
		fmt.Println("found", found.Name)
	}

	for tail.Receive() {
		if events := tail.Msg().GetBatch().GetEvents(); len(events) > 0 {
			fmt.Println("tailed", events[0].Name, events[0].CloudEvent.GetTextData())
			return nil
		}
	}
	return tail.Err()
}
