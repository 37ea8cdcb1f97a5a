import { once } from "node:events";
import { readFile } from "node:fs/promises";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { extname, join } from "node:path";
import { parseArgs } from "node:util";

import { build, SITE } from "./build.ts";

// `npm run docs`: builds the manual as a site, and serves it on loopback. `--build` only builds it, `--port` chooses the
// port, and `--base` gives the path or URL at which it will be published.

const TYPES: Readonly<Record<string, string>> = {
  ".html": "text/html; charset=utf-8",
  ".js": "text/javascript",
  ".css": "text/css",
  ".json": "application/json",
  ".svg": "image/svg+xml",
  ".png": "image/png",
};

/** Serves the built files and nothing else, as a static host would. Returns the site's address. */
async function serve(port: string, base: string, signal: AbortSignal): Promise<string> {
  if (!/^\d+$/.test(port) || Number(port) > 65_535) throw new Error("--port takes a number up to 65535.");
  const server = createServer((request, response) => {
    // Parsing removes every "..", and nothing is decoded afterwards.
    const path = URL.parse(request.url!, "http://localhost")?.pathname ?? "";
    if (!path.startsWith(base)) return void response.writeHead(404).end(`The manual is at ${base}`);
    // Links name pages without their extension.
    const suffix = path.endsWith("/") ? "index.html" : extname(path) === "" ? ".html" : "";
    const file = join(SITE, path.slice(base.length) + suffix);
    readFile(file).then(
      (body) => response.writeHead(200, { "content-type": TYPES[extname(file)] ?? "text/plain" }).end(body),
      () => response.writeHead(404).end(`There is no such page. The manual is at ${base}`),
    );
  });
  await once(server.listen({ host: "127.0.0.1", port: Number(port), signal }), "listening").catch(
    ({ code }: NodeJS.ErrnoException) => {
      const reason = code === "EADDRINUSE" ? "is in use" : `cannot be used (${code})`;
      throw new Error(`Port ${port} ${reason}. Choose another with \`npm run docs -- --port PORT\`.`);
    },
  );
  signal.addEventListener("abort", () => server.closeAllConnections());
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}${base}`;
}

const stop = new AbortController();
for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"]) process.on(signal, () => stop.abort());
try {
  const { values } = parseArgs({
    options: {
      build: { type: "boolean", default: false },
      port: { type: "string", default: "4173" },
      base: { type: "string", default: "/" },
    },
  });
  const base = join(new URL(values.base, "http://localhost").pathname, "/");
  // Listening comes first, so that a busy port is reported before the build.
  const address = values.build ? undefined : await serve(values.port, base, stop.signal);
  await build(base, stop.signal);
  process.stdout.write(`The manual is ${address === undefined ? `in ${SITE}` : `at ${address}`}\n`);
} catch (error) {
  process.stderr.write(`${stop.signal.aborted ? "interrupted" : (error as Error).message}\n`);
  process.exitCode = 1;
  stop.abort();
}
