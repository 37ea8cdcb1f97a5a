import { mkdtempDisposableSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "vitest";

import { copyRepository, shell } from "../support/programs/package.ts";
import { expectFirstWebhook } from "../support/deliveries/first-webhook.ts";
import { INSTALL_MS } from "../support/install-limit.ts";
import { read } from "./files.ts";

test("the Procfile serves after the steps of a Node.js buildpack", { timeout: INSTALL_MS }, async () => {
  using folder = mkdtempDisposableSync(join(tmpdir(), "weir-buildpack-"));
  await copyRepository(folder.path);
  const env = {
    NODE_ENV: "production",
    npm_config_prefer_offline: "true",
    npm_config_audit: "false",
  };
  await shell(folder.path, "npm ci --include=dev && npm run build && npm prune --omit=dev", env);
  const serve = /^web: (.*)/m.exec(read("../Procfile"))![1]!;
  await expectFirstWebhook({ cwd: folder.path, weir: "cli/weir.mjs", serve, env });
});
