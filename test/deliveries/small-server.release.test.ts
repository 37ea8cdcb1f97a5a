import { spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { expect, it } from "vitest";

import { findProgram } from "../deploy/programs.ts";
import { queryOnce } from "../faults/query.ts";
import { createCustomerWebhooks, SECRET_KEY, sendBacklog } from "./customers.ts";
import { millis, startDeliveryFixture } from "./fixture.ts";

// It has a listen queue of five, and closes each connection. It prints its port, and then each request's id.
const SERVER = `
import os
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        self.rfile.read(int(self.headers["content-length"]))
        os.write(1, (self.headers["webhook-id"] + "\\n").encode())
        self.send_response(204)
        self.end_headers()

    def log_message(self, *args):
        pass

server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
print(server.server_port, flush=True)
server.serve_forever()
`;

const hasPython = findProgram("--version", ["python3"]) !== undefined;

it.runIf(hasPython)(
  "a backlog of 2,000 webhooks does not overwhelm the small server that they share",
  async () => {
    const [WEBHOOKS, EVENTS] = [2_000, 6_000];
    using python = spawn("python3", ["-c", SERVER], { stdio: ["ignore", "pipe", "inherit"] });
    const lines = createInterface(python.stdout);
    const [port] = await once(lines, "line");
    const ids: string[] = [];
    lines.on("line", (id) => ids.push(id));

    await using fixture = await startDeliveryFixture({
      env: { WEIR_SECRET_KEYS: SECRET_KEY, WEIR_DELIVERY_LEASE: "30s" },
    });
    const { clients, weir } = fixture;
    await createCustomerWebhooks(
      { clients, databaseUrl: weir.databaseUrl },
      {
        prefix: "c",
        count: WEBHOOKS,
        url: `http://127.0.0.1:${port}/hook`,
        retry: { delays: Array.from({ length: 9 }, () => millis(1_000)) },
      },
    );
    await sendBacklog(clients, { prefix: "c", count: WEBHOOKS }, EVENTS);

    const count = async (from: string) => (await queryOnce(weir.databaseUrl, `select from ${from}`)).length;
    await expect.poll(() => new Set(ids).size, { timeout: 240_000, interval: 250 }).toBe(EVENTS);
    await expect
      .poll(() => count("delivery.delivery where state = 'DELIVERED'"), { timeout: 60_000 })
      .toBe(EVENTS);
    // The limit is found by filling the listen queue, so the kernel may still drop a connection now and then.
    expect(await count("delivery.attempt where outcome <> 'SUCCEEDED'")).toBeLessThan(EVENTS / 100);
  },
  400_000,
);
