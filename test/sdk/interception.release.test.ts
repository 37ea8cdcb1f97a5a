import { afterAll, beforeAll, describe, expect, test } from "vitest";

import { createCertificate } from "../support/certificate.ts";
import { INSTALL_MS } from "../support/install-limit.ts";
import { installPackedSdk, nodePackage, type ScratchProject } from "../support/sdk/installed.ts";

// On Node.js, unary calls bypass `fetch`. Everything that a program has set up for `fetch` must still apply to them.

const PACKAGES = [
  ...["20.20.2", "22.24.0", "24.24.0"].map(nodePackage),
  "msw@3.0.13",
  "msw2@npm:msw@2.15.0",
  "nock@15.0.7",
  "nock14@npm:nock@14.0.17",
  "undici@8.14.1",
  "undici6@npm:undici@6.29.2",
  // Releases that still run on Node.js 20.
  "@opentelemetry/api@1.9.0",
  "@opentelemetry/instrumentation-undici@0.20.0",
  "@opentelemetry/sdk-trace-node@2.12.2",
];

const CASES: [tool: string, printed: RegExp, oldestNode?: number][] = [
  ["nothing", /^the server, without fetch$/],
  ["a stub", /^the mock$/],
  ["msw 2", /^the mock$/],
  ["msw 3", /^the mock$/, 22],
  ["nock 14", /^the mock$/],
  ["nock 15", /^the mock$/, 22],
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

describe.each([20, 22, 24, 26])("on Node.js %d", (major) => {
  const node = major === 26 ? "node" : `node_modules/node${major}/bin/node`;
  test.each(CASES.filter(([, , oldestNode = 20]) => major >= oldestNode))(
    "%s applies to a call, whether it is set up before or after the SDK",
    async (tool, printed) => {
      const outputs = await Promise.all(
        ["before", "after"].map((moment) =>
          project.run(node, ["interception.js", tool, moment], { CERTIFICATE: certificate, KEY: key }),
        ),
      );
      expect(outputs.map((output) => output.trim())).toEqual([
        expect.stringMatching(printed),
        expect.stringMatching(printed),
      ]);
    },
  );
});
