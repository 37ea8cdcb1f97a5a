import { once } from "node:events";
import http from "node:http";
import http2 from "node:http2";
import { create, toBinary } from "@bufbuild/protobuf";
import { encodeEnvelope } from "@connectrpc/connect/protocol";
import { createWeirClient } from "@weir/sdk";
import { StreamEventsResponseSchema } from "@weir/sdk/gen/weir/v1/ingest_pb";
import { ExportEventsResponseSchema } from "@weir/sdk/gen/weir/v1/search_pb";
import { TailEventsResponseSchema } from "@weir/sdk/gen/weir/v1/tail_pb";

// Prints whether the heap grows while each kind of stream is read.

const WARM_UP = 3_000;
const MEASURED = 7_000;
/** Less than the promises of one read would take, even without their message. */
const MAX_BYTES_PER_MESSAGE = 150;

async function measure(protocol, schema, message, open) {
  const envelope = encodeEnvelope(0, toBinary(schema, create(schema, message)));
  const server = protocol.createServer((_, response) => {
    response.writeHead(200, { "content-type": "application/connect+proto" });
    response.write(Buffer.concat(Array(WARM_UP + MEASURED).fill(envelope)));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const weir = createWeirClient({ baseUrl: `http://127.0.0.1:${server.address().port}`, token: "t" });
  let [count, before] = [0, 0];
  for await (const _ of open(weir)) {
    count += 1;
    if (count === WARM_UP) before = heapUsed();
    if (count < WARM_UP + MEASURED) continue;
    const growth = Math.round((heapUsed() - before) / MEASURED);
    return growth < MAX_BYTES_PER_MESSAGE ? "flat" : `${growth} bytes per message`;
  }
}

function heapUsed() {
  gc();
  return process.memoryUsage().heapUsed;
}

const name = "x".repeat(500);
const events = [
  {
    name,
    receiveTime: {},
    cloudEvent: { attributes: { time: { attr: { case: "ceTimestamp", value: {} } } } },
  },
];
console.log(
  await measure(http, TailEventsResponseSchema, { message: { case: "batch", value: { events } } }, (weir) =>
    weir.tail(),
  ),
  await measure(http, ExportEventsResponseSchema, { events }, (weir) => weir.list({ withData: true })),
  await measure(
    http2,
    StreamEventsResponseSchema,
    { outcome: { case: "receipt", value: { name } } },
    (weir) => weir.ingest.streamEvents([]),
  ),
);
process.exit();
