module example.com/shop

go 1.27.0

require (
	connectrpc.com/connect v1.21.1
	github.com/cloudevents/sdk-go/binding/format/protobuf/v2 v2.16.2
	google.golang.org/genproto/googleapis/rpc v0.0.0-20261221170044-6871568f69e5
	google.golang.org/protobuf v1.36.12
)
