// Usage: node interception.js TOOL before|after
// Sets up a tool that intercepts `fetch`, before or after the SDK's first call, and prints who answered the next call.
import { once } from "node:events";
import * as http from "node:http";
import * as https from "node:https";
import { connect } from "node:net";

const [tool, moment] = process.argv.slice(2);
const { CERTIFICATE: cert, KEY: key } = process.env;
const PATH = "/weir.v1.SearchService/GetEvent";
const answeredBy = (name) => ({ "content-type": "application/proto", "answered-by": name });
const seen = [];

async function listen(server) {
  await once(server.listen(0, "127.0.0.1"), "listening");
  return `127.0.0.1:${server.address().port}`;
}

function answer({ headers }, response) {
  // Only `fetch` sends this header.
  const name = `the server, ${headers["sec-fetch-mode"] ? "with" : "without"} fetch`;
  if (headers.traceparent) seen.push("traced");
  response.writeHead(200, answeredBy(name)).end();
}

const baseUrl = tool.endsWith("CA")
  ? `https://${await listen(https.createServer({ cert, key }, answer))}`
  : `http://${await listen(http.createServer(answer))}`;

async function useMsw(name) {
  const { http: routes } = await import(name);
  const { setupServer } = await import(`${name}/node`);
  setupServer(
    routes.post(baseUrl + PATH, () => new Response("", { headers: answeredBy("the mock") })),
  ).listen();
}

async function useNock(name) {
  const { default: nock } = await import(name);
  nock(baseUrl).post(PATH).reply(200, "", answeredBy("the mock"));
}

async function useDispatcher(create) {
  const undici = await import("undici");
  undici.setGlobalDispatcher(create(undici));
}

const TOOLS = {
  nothing() {},
  "a stub"() {
    globalThis.fetch = async () => new Response("", { headers: answeredBy("the mock") });
  },
  "msw 2": () => useMsw("msw2"),
  "msw 3": () => useMsw("msw"),
  "nock 14": () => useNock("nock14"),
  "nock 15": () => useNock("nock"),
  MockAgent: () =>
    useDispatcher(({ MockAgent }) => {
      const agent = new MockAgent();
      agent
        .get(baseUrl)
        .intercept({ path: PATH, method: "POST" })
        .reply(200, "", { headers: answeredBy("the mock") });
      return agent;
    }),
  async "a proxy"() {
    const proxy = http.createServer().on("connect", (_, client) => {
      seen.push("proxied");
      client.write("HTTP/1.1 200 OK\r\n\r\n");
      client.pipe(connect(Number(new URL(baseUrl).port), "127.0.0.1")).pipe(client);
    });
    const uri = `http://${await listen(proxy)}`;
    await useDispatcher(({ ProxyAgent }) => new ProxyAgent({ uri, proxyTunnel: true }));
  },
  "a private CA": () => useDispatcher(({ Agent }) => new Agent({ connect: { ca: cert } })),
  "an unknown CA"() {},
  async OpenTelemetry() {
    const { propagation, trace } = await import("@opentelemetry/api");
    const { W3CTraceContextPropagator } = await import("@opentelemetry/core");
    const { TracerProvider } = await import("@opentelemetry/sdk-trace");
    const { UndiciInstrumentation } = await import("@opentelemetry/instrumentation-undici");
    trace.setGlobalTracerProvider(new TracerProvider());
    propagation.setGlobalPropagator(new W3CTraceContextPropagator());
    new UndiciInstrumentation().enable();
  },
};

if (moment === "before") await TOOLS[tool]();
const { createWeirClient, weirErrorOf } = await import("@weir/sdk");
const weir = createWeirClient({ baseUrl, token: "token" });
if (moment === "after") {
  await weir.search.getEvent({}).catch(() => {});
  await TOOLS[tool]();
}
await weir.search
  .getEvent({}, { onHeader: (header) => seen.unshift(header.get("answered-by")) })
  .catch((error) => seen.push(weirErrorOf(error).message));
console.log(seen.join(", "));
process.exit();
