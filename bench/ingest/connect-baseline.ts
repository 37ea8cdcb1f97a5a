import { createServer } from "node:http";
import { type AddressInfo } from "node:net";

import { connectNodeAdapter } from "@connectrpc/connect-node";

import { IngestService } from "#gen/weir/v1/ingest_pb.ts";

import { reply } from "../support/child-task.ts";
import { RECEIPT } from "./receipt.ts";

// The baseline for a unary call: a connect-node handler that returns a constant receipt, with no validation, token,
// deadline or Kafka.

const server = createServer(
  connectNodeAdapter({
    routes: (router) => router.service(IngestService, { createEvent: () => ({ receipt: RECEIPT }) }),
  }),
);
server.listen(0, "127.0.0.1", () => reply({ port: (server.address() as AddressInfo).port }));
