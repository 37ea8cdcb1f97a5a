import { spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { expect, it } from "vitest";

import { findProgram } from "../support/programs/find.ts";
import { queryOnce } from "../support/postgres/query.ts";
import { createCustomerWebhooks, SECRET_KEY, sendBacklog } from "../support/deliveries/customers.ts";
import { millis, startDeliveryFixture } from "../support/deliveries/fixture.ts";

// It has a thread for each connection. It prints its port, and then each request's id.
const SERVER = `
import os, sys, time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

ThreadingHTTPServer.request_queue_size = int(sys.argv[1])

class Handler(BaseHTTPRequestHandler):
    protocol_version = sys.argv[2]

    def do_POST(self):
        self.rfile.read(int(self.headers["content-length"]))
        done = time.thread_time() + float(sys.argv[3]) / 1000
        while time.thread_time() < done:
            pass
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

it.runIf(hasPython).each([
  { what: "drops new connections", listenQueue: 5, protocol: "HTTP/1.0", cpuMs: 0 },
  { what: "is too busy to accept new connections", listenQueue: 4_096, protocol: "HTTP/1.1", cpuMs: 2 },
])(
  "a backlog of 4,500 webhooks arrives without a failed attempt at a shared server that $what",
  async ({ listenQueue, protocol, cpuMs }) => {
    const [WEBHOOKS, EVENTS] = [4_500, 27_000];
    using python = spawn("python3", ["-c", SERVER, String(listenQueue), protocol, String(cpuMs)], {
      stdio: ["ignore", "pipe", "inherit"],
    });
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
    // The busy receiver needs a minute of CPU time.
    await expect.poll(() => new Set(ids).size, { timeout: 600_000, interval: 250 }).toBe(EVENTS);
    await expect
      .poll(() => count("delivery.delivery where state = 'DELIVERED'"), { timeout: 60_000 })
      .toBe(EVENTS);
    expect([await count("delivery.attempt where outcome <> 'SUCCEEDED'"), ids.length]).toEqual([0, EVENTS]);
  },
  800_000,
);
