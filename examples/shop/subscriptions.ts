import { execFile } from "node:child_process";
import { join } from "node:path";
import { promisify } from "node:util";

const WEIR = join(import.meta.dirname, "../../cli/weir.mjs");
const FILE = join(import.meta.dirname, "subscriptions.yaml");

/** Runs `weir subscriptions apply`. A real service does that when it is deployed; this one learns its URL only when it starts. */
export async function applySubscriptions(webhookUrl: string): Promise<void> {
  await promisify(execFile)(process.execPath, [WEIR, "subscriptions", "apply", FILE, "--yes"], {
    env: { ...process.env, SHOP_WEBHOOK_URL: webhookUrl },
  });
}
