import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { createRequire } from "node:module";

const require = createRequire(import.meta.url);

for (const path of Object.keys(require("./node_modules/@weir/sdk/package.json").exports)) {
  const entry = path.replace(".", "@weir/sdk").replace("*", "weir/v1/search_pb");
  const [imported, required] = [await import(entry), require(entry)];
  assert.deepEqual(Object.keys(required).sort(), Object.keys(imported), entry);
  for (const [name, type] of Object.entries(imported)) {
    if (!(type.prototype instanceof Error)) continue;
    assert(Object.create(type.prototype) instanceof required[name], `${name} needs a brand`);
  }
}

const server = createServer((_, response) => response.writeHead(413, { connection: "close" }).end());
await once(server.listen(0, "127.0.0.1").unref(), "listening");
const weir = require("@weir/sdk").createWeirClient({
  baseUrl: `http://127.0.0.1:${server.address().port}`,
  token: "t",
});
const { PublishError, weirErrorOf } = await import("@weir/sdk");
assert.equal((await weir.get("events/a:1").catch(weirErrorOf)).reason, "MESSAGE_TOO_LARGE");
await assert.rejects(weir.publish({ source: "/", type: "t" }), PublishError);
console.log("same");
