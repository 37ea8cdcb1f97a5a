import { once } from "node:events";
import { type AddressInfo } from "node:net";
import { createServer } from "node:tls";
import { expect, test } from "vitest";

import { loadKafkaClient } from "#event-log/kafka/client.ts";

import { createCertificate } from "../support/certificate.ts";
import { CLOSED_ADDRESS } from "../support/closed-address.ts";
import { brokerConnection, CLIENTS, createRecordingLogger } from "../support/kafka/broker.ts";

// A proxy in front of several brokers routes by this name, which must not be an IP address (RFC 6066 § 3).
test.each(
  CLIENTS.flatMap((client) => [
    { client, host: "localhost", name: "localhost" },
    { client, host: "127.0.0.1", name: false },
  ]),
)(
  "$client gives $host the TLS server name $name, whatever the other brokers are",
  async ({ client, host, name }) => {
    const { certificate, key } = createCertificate();
    await using server = createServer({ cert: certificate, key }, (socket) => socket.destroy());
    await once(server.listen(0, "127.0.0.1"), "listening");
    const connected = once(server, "secureConnection");
    const connection = {
      ...brokerConnection(`${host}:${(server.address() as AddressInfo).port},${CLOSED_ADDRESS}`),
      tls: { ca: certificate, clientCertificate: undefined },
    };
    await using admin = (await loadKafkaClient(client)).createAdmin({
      connection,
      log: createRecordingLogger(),
    });
    admin.logRanges("events").catch(() => {});
    const [{ servername }] = (await connected) as [{ servername: string | false }];
    expect(servername).toBe(name);
  },
);
