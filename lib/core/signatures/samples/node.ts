import { TOLERANCE_SECONDS } from "../verify.ts";
import { lines, type Plan, planOf, type Received } from "./plan.ts";

const READ: Readonly<Record<Plan["body"], string>> = {
  event: `  const event = JSON.parse(body);
  console.log("verified", event.type, event.data);`,
  thin: `  const event = JSON.parse(body);
  console.log("verified", event.type, event.id);`,
  binary: `  const data = body.length > 0 && request.is(["json", "+json"]) ? JSON.parse(body) : body;
  console.log("verified", request.get("ce-type"), data);`,
  template: `  console.log("verified", JSON.parse(body));`,
};

/** An Express server that verifies requests and prints their events. */
export function nodeSample(received: Received): string {
  const plan = planOf(received);
  const { isEd25519, idHeader, timestampHeader, timestampPattern, before, after } = plan;
  const parts = [before && `Buffer.from(${before})`, "body", after && `Buffer.from(${after})`].filter(
    Boolean,
  );
  return lines(
    "// npm install express",
    `import { ${isEd25519 ? "createPublicKey, verify" : "createHmac, timingSafeEqual"} } from "node:crypto";`,
    `import express from "express";`,
    "",
    keyOf(plan),
    "",
    "function isVerified(request, body) {",
    `  const header = request.get(${plan.header}) ?? "";`,
    idHeader && `  const webhookId = request.get(${idHeader}) ?? "";`,
    timestampHeader && `  const timestamp = request.get(${timestampHeader}) ?? "";`,
    timestampPattern && `  const timestamp = header.match(${timestampPattern})?.[1] ?? "";`,
    plan.isTimestampSigned &&
      `  if (!(Math.abs(Date.now() / 1000 - Number(timestamp)) <= ${TOLERANCE_SECONDS})) return false;`,
    parts.length > 1 && `  const signed = Buffer.concat([${parts.join(", ")}]);`,
    compare(plan, parts.length > 1 ? "signed" : "body"),
    "}",
    "",
    "const app = express();",
    `app.post("/webhooks", express.raw({ type: () => true, limit: "8mb" }), (request, response) => {`,
    "  const body = request.body ?? Buffer.alloc(0);",
    "  if (!isVerified(request, body)) return response.sendStatus(401);",
    READ[plan.body],
    "  response.sendStatus(204);",
    "});",
    "app.listen(process.env.PORT ?? 3000);",
  );
}

function keyOf({ isEd25519, isKeyBase64 }: Plan): string {
  if (isEd25519)
    return `const x = Buffer.from(process.env.WEBHOOK_PUBLIC_KEY.replace(/^whpk_/, ""), "base64").toString("base64url");
const key = createPublicKey({ format: "jwk", key: { kty: "OKP", crv: "Ed25519", x } });`;
  return isKeyBase64
    ? `const key = Buffer.from(process.env.WEBHOOK_SECRET.replace(/^whsec_/, ""), "base64");`
    : "const key = Buffer.from(process.env.WEBHOOK_SECRET);";
}

function compare({ isEd25519, hash, encoding, expected, separator }: Plan, signed: string): string {
  if (isEd25519)
    return `  return header
    .split(" ")
    .some((item) => item.startsWith("v1a,") && verify(null, signed, key, Buffer.from(item.slice(4), "base64")));`;
  return lines(
    `  const signature = createHmac("${hash}", key).update(${signed}).digest("${encoding}");`,
    `  const expected = Buffer.from(${expected});`,
    separator
      ? `  return header
    .split(${separator})
    .map((item) => Buffer.from(item))
    .some((given) => given.length === expected.length && timingSafeEqual(given, expected));`
      : `  const given = Buffer.from(header);
  return given.length === expected.length && timingSafeEqual(given, expected);`,
  );
}
