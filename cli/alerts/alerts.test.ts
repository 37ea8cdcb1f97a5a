import { expect, test } from "vitest";

import { formatFor } from "./alerts.ts";

test.for([
  ["https://hooks.slack.com/services/T0/B0/X", "slack"],
  ["https://discord.com/api/webhooks/1/x", "discord"],
  ["https://default1.2.environment.api.powerplatform.com:443/powerautomate/x", "teams"],
  ["https://default1.2.environment.api.powerplatform.us/powerautomate/x", "teams"],
  ["https://default1.2.environment.api.gov.powerplatform.microsoft.us/powerautomate/x", "teams"],
  ["https://default1.2.environment.api.high.powerplatform.microsoft.us/powerautomate/x", "teams"],
  ["https://default1.2.environment.api.appsplatform.us/powerautomate/x", "teams"],
  ["https://default1.2.environment.api.powerplatform.partner.microsoftonline.cn/powerautomate/x", "teams"],
  ["https://acme.webhook.office365.us/webhookb2/x", "teams"],
  ["https://chat.googleapis.com/v1/spaces/x/messages?key=k", "text"],
  ["https://hooks.slack.com.example.com/discord.com", "json"],
  ["no URL", "json"],
] as const)("%s gets the format %s", ([url, format]) => {
  expect(formatFor(url)).toBe(format);
});
