// Uses a client from openapi-generator. generators.release.test.ts says what it must print.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"log"
	"net/http"
	"os"
	"time"

	api "example/weirapi"
)

func must[T any](value T, _ *http.Response, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	config := api.NewConfiguration()
	config.Servers = api.ServerConfigurations{{URL: os.Getenv("WEIR_URL")}}
	client := api.NewAPIClient(config)
	ctx := context.WithValue(context.Background(), api.ContextAccessToken, os.Getenv("WEIR_TOKEN"))
	source, now := os.Getenv("SOURCE"), time.Now()
	cloudEvent := func(id string) api.CloudEvent {
		return api.CloudEvent{Specversion: "1.0", Id: id, Source: source, Type: "tried", Time: &now, Data: map[string]string{"by": id}}
	}

	created := must(client.SubscriptionServiceAPI.CreateSubscription(ctx).WeirV1CreateSubscriptionRequest(api.WeirV1CreateSubscriptionRequest{
		SubscriptionId: &source,
		Subscription: &api.WeirV1Subscription{
			Filter: new(`type = "none"`),
			Webhook: &api.WeirV1Webhook{
				Url: new(os.Getenv("WEBHOOK_URL")),
				ExtraSignature: &api.WeirV1ExtraSignature{
					Scheme: &api.WeirV1SignatureScheme{Provider: new(api.WeirV1Provider("PROVIDER_GITHUB"))},
					Secret: new("old secret"),
				},
			},
		},
	}).Execute())

	byRPC := must(client.IngestServiceAPI.CreateEvent(ctx).WeirV1CreateEventRequest(api.WeirV1CreateEventRequest{
		Event: &api.IoCloudeventsV1CloudEvent{
			SpecVersion: new("1.0"),
			Id:          new("rpc"),
			Source:      &source,
			Type:        new("tried"),
			Attributes:  &map[string]api.IoCloudeventsV1CloudEventCloudEventAttributeValue{"time": {CeTimestamp: &now}},
			TextData:    new(`{"by":"rpc"}`),
		},
	}).Execute())
	byHTTP := must(client.CloudEventsAPI.PublishCloudEvent(ctx).CloudEvent(cloudEvent("http")).Execute())
	batch := must(client.CloudEventsAPI.PublishCloudEventBatch(ctx).CloudEvent([]api.CloudEvent{cloudEvent("batch"), cloudEvent("")}).Execute())
	_, _, err := client.CloudEventsAPI.PublishCloudEvent(ctx).CloudEvent(cloudEvent("")).Execute()
	failure, _ := errors.AsType[*api.GenericOpenAPIError](err)

	search := api.WeirV1SearchEventsRequest{Filter: new(`source = "` + source + `"`), WithPreview: new(true)}
	found := map[string]json.RawMessage{}
	for ; len(found) < 3; time.Sleep(100 * time.Millisecond) {
		for _, each := range must(client.SearchServiceAPI.SearchEvents(ctx).WeirV1SearchEventsRequest(search).Execute()).Events {
			found[each.CloudEvent.GetId()] = json.RawMessage(each.GetDataPreview())
		}
	}

	err = json.NewEncoder(os.Stdout).Encode(map[string]any{
		"hasSecret":      created.Subscription.Webhook.ExtraSignature.GetHasSecret(),
		"stages":         []any{byRPC.Receipt.Stage, byHTTP.Receipt.Stage, batch.Results[0].Receipt.Stage},
		"invalidInBatch": batch.Results[1].Error.Details[1].AnyBadRequest.FieldViolations[0].Field,
		"invalid":        failure.Model().(api.BatchError).Details[1].BadRequestDetail.Debug.FieldViolations[0].Field,
		"found":          found,
	})
	if err != nil {
		log.Fatal(err)
	}
}
