import { createHash } from "sha256-uint8array";
import { expect, test } from "vitest";

import { urlHasToken } from "./urls.ts";

const UUID = "0b9a7c1e-5f2d-4e8a-9c3b-7d6e5f4a3b2c";
const HEX = UUID.replaceAll("-", "");

const SECRET_URLS = [
  ["Slack", "https://hooks.slack.com/services/T000/B000/XXXX"],
  ["a Slack workflow", "https://hooks.slack.com/triggers/T000/123/abc"],
  ["GovSlack", "https://hooks.slack-gov.com/services/T000/B000/XXXX"],
  ["Discord", `https://discord.com/api/webhooks/1234567890123456789/${"aB3-dE6_gH9jK2mN5".repeat(4)}`],
  [
    "Discord, in Slack's format",
    `https://discordapp.com/api/webhooks/1/${"aB3-dE6_gH9jK2mN5".repeat(4)}/slack`,
  ],
  [
    "a Teams connector",
    `https://acme.webhook.office.com/webhookb2/${UUID}@${UUID}/IncomingWebhook/${HEX}/${UUID}`,
  ],
  [
    "an older Teams connector",
    `https://outlook.office.com/webhook/${UUID}@${UUID}/IncomingWebhook/${HEX}/${UUID}`,
  ],
  [
    "Logic Apps",
    "https://prod-1.westus.logic.azure.com/workflows/1/triggers/manual/paths/invoke?sv=1.0&sig=abc",
  ],
  [
    "Power Automate",
    "https://a.environment.api.powerplatform.com/powerautomate/automations/direct/workflows/1/triggers/manual/paths/invoke?api-version=1&sig=abc",
  ],
  ["Zapier", "https://hooks.zapier.com/hooks/catch/123456/abcdef/"],
  ["Google Chat", "https://chat.googleapis.com/v1/spaces/AAAA/messages?key=abc&token=def"],
  [
    "Azure Functions",
    "https://acme.azurewebsites.net/api/orderConfirmationWebhook?code=aB3dE6gH9jK2mN5pQ8sT1v==",
  ],
  ["Azure Functions, with a chosen key", "https://acme.azurewebsites.net/api/orders?code=letmein"],
  ["Azure Automation", "https://a.webhook.we.azure-automation.net/webhooks?token=abc%3d"],
  ["Google Apps Script", "https://script.google.com/macros/s/AKfycbx7Kp2mQ9vR4tW8yZ1nB5cD3fG6hJ0kL/exec"],
  ["Mattermost", "https://chat.example.com/hooks/x7k2m9q4w1e8r5t3y6u0i2o4pz"],
  ["Rocket.Chat", "https://chat.example.com/hooks/1/aB3-dE6_gH9jK2mN5pQ8sT1v"],
  ["Telegram", "https://api.telegram.org/bot123:aB3-dE6_gH9jK2mN5pQ8sT1v/sendMessage"],
  ["Make", "https://hook.eu1.make.com/x7k2m9q4w1e8r5t3y6u0i2o4pz8c1v5b"],
  ["IFTTT", "https://maker.ifttt.com/trigger/order/with/key/abc"],
  ["PagerDuty", `https://events.pagerduty.com/integration/${HEX}/enqueue`],
  ["Jira's automation", `https://automation.atlassian.com/pro/hooks/${HEX}01234567`],
  ["Webex", "https://webexapis.com/v1/webhooks/incoming/Y2lzY29zcGFyazovL3VzL1dFQkhPT0svMTIz"],
  ["DingTalk", "https://oapi.dingtalk.com/robot/send?access_token=abc"],
  ["WeCom", `https://qyapi.weixin.qq.com/cgi-bin/webhook/send?key=${UUID}`],
  ["Zulip", "https://acme.zulipchat.com/api/v1/external/json?api_key=abc&stream=orders"],
  ["Datadog", "https://app.datadoghq.com/intake/webhook/weir?dd-api-key=abc"],
  ["a presigned URL of AWS", "https://a.lambda-url.eu-west-1.on.aws/?X-Amz-Signature=abc"],
  ["words and then a token", "https://example.com/order-confirmation-webhook-x7Kp2mQ9"],
  ["a token with an ambiguous name", `https://example.com/?verification_code=${HEX}`],
];

const CREDENTIAL_NAMES =
  `token accessToken authtoken hub.verify_token secret client_secret secret_id key key2 apikey apiKey
  API_KEY x-api-key subscription-key routing_key sig signature auth Authorization pass password passwd passcode
  passphrase auth_code accessCode signature_v2 token_v2 webhook_secret_prod password_prod`.split(/\s+/);

const AMBIGUOUS_NAMES =
  `x-vercel-protection-bypass authhash basicauth hmacsig securitycode security_code apicode userpass pwd jwt hmac
  credential`.split(/\s+/);

const ORDINARY_PATHS =
  `orderConfirmationWebhook OrderConfirmationWebhookV2 orderconfirmationwebhook ORDERCONFIRMATIONWEBHOOK
  order-confirmations-for-europe Order_Confirmation_Webhook_2027 Order-Confirmation-v2-EU handleStripePaymentSucceeded
  onCustomerSubscriptionUpdated processIncomingWebhookEvents S3ToSQSOrderForwarderFunction b2bOrderConfirmationHandler
  HttpTriggerOrderCreated1 syncShopifyInventoryLevels sendOAuth2ConsentReminder receiveCloudEventsFromWeir
  prod-OrderService-Webhook2 shipmentTrackingUpdatesV3 bestellbestaetigungWebhook notificacionesDePagoRecibido
  paymentnotificationhandler2 projects/shop:publishOrderEventsV2 ${UUID}`.split(/\s+/);

const ORDINARY_QUERIES =
  `version=2 country_code=DE countryCode=DE currency_code=EUR zipcode=10115 postal_code=SW1A1AA code=DE
  status_code=200 promo_code=SUMMER2027 error_code=payment_method_declined encode=json barcode=4006381333931 author= author=jane
  author=jane.doe@example.com author_id=42 authority=eu auth_type=basic keyword=orders keywords=order-confirmation
  partition_key=eu projectKey=SHOP monkey=1 design=modern assignee=jane signup=true signal=stop passenger=2
  bypass_cache=true compass=north passthrough=1 secretary=jane token_type=bearer tokenizer=standard max_tokens=100
  assignee_id=${UUID} author_id=${UUID} utm_source=weir tenant=${UUID}`.split(/\s+/);

test.each(SECRET_URLS)("the URL of %s seems to contain a token", (_, url) => {
  expect(urlHasToken(url)).toBe(true);
});

test.each(CREDENTIAL_NAMES)("the parameter %s is a credential, whatever its value", (name) => {
  expect(urlHasToken(`https://example.com/hook?version=2&${name}=abc`)).toBe(true);
});

test.each(AMBIGUOUS_NAMES)("the parameter %s is a credential if its value looks random", (name) => {
  for (const value of [HEX, UUID, "aB3dE6gH9jK2"])
    expect(urlHasToken(`https://example.com/hook?${name}=${value}`)).toBe(true);
  expect(urlHasToken(`https://example.com/hook?${name}=true`)).toBe(false);
});

test.each([
  "https://hooks.slack.com",
  "https://nothooks.slack.com.example.com/orders",
  "not a URL",
  ...ORDINARY_PATHS.map((path) => `https://example.com/api/${path}`),
  ...ORDINARY_QUERIES.map((query) => `https://example.com/hook?${query}`),
])("%s has no token", (url) => {
  expect(urlHasToken(url)).toBe(false);
});

const LOWER_CASE = "abcdefghijklmnopqrstuvwxyz";
const DIGITS = "0123456789";

test.each([
  ["hexadecimal", `${DIGITS}abcdef`, 24],
  ["base 36", DIGITS + LOWER_CASE, 26],
  ["base 62", DIGITS + LOWER_CASE + LOWER_CASE.toUpperCase(), 32],
])("random tokens in %s are not taken for words", (_, alphabet, length) => {
  const tokens = Array.from({ length: 2_000 }, (_, seed) => {
    const bytes = createHash().update(String(seed)).digest().subarray(0, length);
    return Array.from(bytes, (byte) => alphabet[byte % alphabet.length]).join("");
  });
  expect(tokens.filter((token) => !urlHasToken(`https://example.com/hooks/${token}`))).toEqual([]);
});
