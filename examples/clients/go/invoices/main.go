// Publishes a Protobuf message as JSON, and consumes the pull subscription "invoices" until nothing is due.
// See docs/getting-started/clients.md.
package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"log"
	"net/http"
	"os"
	"strings"
	"time"

	"connectrpc.com/connect"
	"github.com/cloudevents/sdk-go/binding/format/protobuf/v2/pb"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	shopv1 "example.com/shop/gen/shop/v1"
	weirv1 "example.com/shop/gen/weir/v1"
	"example.com/shop/gen/weir/v1/weirv1connect"
)

const subscription = "subscriptions/invoices"

// The timeout must be longer than the wait of a pull.
var httpClient = &http.Client{Timeout: 40 * time.Second}

// bearer adds the token to every request.
type bearer string

func (token bearer) Do(request *http.Request) (*http.Response, error) {
	request.Header.Set("Authorization", "Bearer "+string(token))
	return httpClient.Do(request)
}

func main() {
	client, url := bearer(os.Getenv("WEIR_TOKEN")), cmp.Or(os.Getenv("WEIR_URL"), "http://127.0.0.1:8080")
	ctx := context.Background()
	order := &shopv1.OrderPaid{OrderId: "o-1", PriceCents: 4200}
	if err := publish(ctx, weirv1connect.NewIngestServiceClient(client, url), order); err != nil {
		log.Fatal(err)
	}
	if err := consume(ctx, weirv1connect.NewDeliveryServiceClient(client, url)); err != nil {
		log.Fatal(err)
	}
}

func publish(ctx context.Context, ingest weirv1connect.IngestServiceClient, order *shopv1.OrderPaid) error {
	// Without this option, a tax of 0 is left out, and readers cannot tell it from a renamed field.
	data, err := protojson.MarshalOptions{EmitDefaultValues: true}.Marshal(order)
	if err != nil {
		return err
	}
	// To retry, send this same event again. Events with the same source, id and time are stored once.
	event := &pb.CloudEvent{
		Id:          rand.Text(),
		Source:      "/examples/go",
		SpecVersion: "1.0",
		Type:        "com.example.order.paid",
		Attributes: map[string]*pb.CloudEventAttributeValue{
			"time":            {Attr: &pb.CloudEventAttributeValue_CeTimestamp{CeTimestamp: timestamppb.Now()}},
			"datacontenttype": {Attr: &pb.CloudEventAttributeValue_CeString{CeString: "application/json"}},
		},
		Data: &pb.CloudEvent_TextData{TextData: string(data)},
	}
	_, err = ingest.CreateEvent(ctx, connect.NewRequest(&weirv1.CreateEventRequest{Event: event, WaitFor: weirv1.Stage_STAGE_STORED}))
	return err
}

// consume returns when nothing is due. A service would keep pulling, and pause after an error.
func consume(ctx context.Context, deliveries weirv1connect.DeliveryServiceClient) error {
	for {
		// Pull one at a time, so that no lease runs out while its delivery waits for the handler.
		pull := &weirv1.PullDeliveriesRequest{Subscription: subscription, MaxCount: 1, Wait: durationpb.New(2 * time.Second)}
		pulled, err := deliveries.PullDeliveries(ctx, connect.NewRequest(pull))
		if err != nil || len(pulled.Msg.Deliveries) == 0 {
			return err
		}
		delivery := pulled.Msg.Deliveries[0]
		ackIDs := []string{delivery.AckId}
		if failure := handle(delivery.Event.CloudEvent); failure != nil {
			// Protobuf cannot encode a string that is not valid UTF-8.
			nack := &weirv1.NackDeliveriesRequest{Subscription: subscription, AckIds: ackIDs, Error: strings.ToValidUTF8(failure.Error(), "?")}
			_, err = deliveries.NackDeliveries(ctx, connect.NewRequest(nack))
		} else {
			_, err = deliveries.AckDeliveries(ctx, connect.NewRequest(&weirv1.AckDeliveriesRequest{Subscription: subscription, AckIds: ackIDs}))
		}
		if err != nil {
			return err
		}
	}
}

// handle can get an event more than once, so its effect must be safe to repeat.
func handle(event *pb.CloudEvent) error {
	var order shopv1.OrderPaid
	// Without this option, every event fails once its producer adds a field.
	options := protojson.UnmarshalOptions{DiscardUnknown: true}
	if err := options.Unmarshal([]byte(event.GetTextData()), &order); err != nil {
		return err
	}
	fmt.Println("invoiced", order.OrderId, order.PriceCents+order.TaxCents)
	return nil
}
