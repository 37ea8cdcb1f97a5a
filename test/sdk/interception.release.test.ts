import { afterAll, beforeAll, expect, test } from "vitest";

import { createCertificate } from "../support/certificate.ts";
import { INSTALL_MS } from "../support/install-limit.ts";
import { installPackedSdk, type ScratchProject } from "../support/sdk/installed.ts";

// On Node.js, unary calls bypass `fetch`. Everything that a program has set up for `fetch` must still apply to them.

const PACKAGES = [
  "msw@3.0.13",
  "msw2@npm:msw@2.15.0",
  "nock@15.0.7",
  "nock14@npm:nock@14.0.17",
  "undici@8.14.1",
  "@opentelemetry/api@1.10.0",
  "@opentelemetry/core@3.2.0",
  "@opentelemetry/instrumentation-undici@0.37.0",
  "@opentelemetry/sdk-trace@3.2.0",
];

const CASES: [tool: string, printed: RegExp][] = [
  ["nothing", /^the server, without fetch$/],
  ["a stub", /^the mock$/],
  ["msw 2", /^the mock$/],
  ["msw 3", /^the mock$/],
  ["nock 14", /^the mock$/],
  ["nock 15", /^the mock$/],
  ["MockAgent", /^the mock$/],
  ["a proxy", /^the server, without fetch, proxied$/],
  ["a private CA", /^the server, without fetch$/],
  ["an unknown CA", /^fetch failed: self-signed certificate/],
  ["OpenTelemetry", /^the server, without fetch, traced$/],
];

const { certificate, key } = createCertificate();
let project: ScratchProject;
beforeAll(async () => {
  project = await installPackedSdk(PACKAGES);
}, INSTALL_MS);
afterAll(() => project?.[Symbol.dispose]());

test.each(CASES)(
  "%s applies to a call, whether it is set up before or after the SDK",
  async (tool, printed) => {
    const outputs = await Promise.all(
      ["before", "after"].map((moment) =>
        project.run("node", ["interception.js", tool, moment], { CERTIFICATE: certificate, KEY: key }),
      ),
    );
    expect(outputs.map((output) => output.trim())).toEqual([
      expect.stringMatching(printed),
      expect.stringMatching(printed),
    ]);
  },
);
