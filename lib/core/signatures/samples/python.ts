import { TOLERANCE_SECONDS } from "../verify.ts";
import { lines, type Plan, planOf, type Received } from "./plan.ts";

const READ: Readonly<Record<Plan["body"], string>> = {
  event: `    event = request.get_json()
    print("verified", event["type"], event.get("data"))`,
  thin: `    event = request.get_json()
    print("verified", event["type"], event["id"])`,
  binary: `    data = request.get_json() if body and request.is_json else body
    print("verified", request.headers["ce-type"], data)`,
  template: `    print("verified", request.get_json())`,
};

/** A Flask application that verifies requests and prints their events. */
export function pythonSample(received: Received): string {
  const plan = planOf(received, "webhook_id");
  const { isEd25519, isTimestampSigned, idHeader, timestampHeader, timestampPattern, before, after } = plan;
  const parts = [before && bytesOf(before), "body", after && bytesOf(after)].filter(Boolean);
  return lines(
    `# pip install flask${isEd25519 ? " pynacl" : ""}`,
    (plan.isKeyBase64 || plan.encoding === "base64") && "import base64",
    !isEd25519 && "import hmac",
    "import os",
    (timestampPattern !== undefined || isTimestampSigned) && "import re",
    isTimestampSigned && "import time",
    "from flask import Flask, request",
    isEd25519 && "from nacl.exceptions import BadSignatureError\nfrom nacl.signing import VerifyKey",
    "",
    keyOf(plan),
    "app = Flask(__name__)",
    "",
    "def is_verified(body):",
    `    header = request.headers.get(${plan.header}, "")`,
    idHeader && `    webhook_id = request.headers.get(${idHeader}, "")`,
    timestampHeader && `    timestamp = request.headers.get(${timestampHeader}, "")`,
    timestampPattern &&
      `    found = re.match(${timestampPattern}, header)
    timestamp = found[1] if found else ""`,
    isTimestampSigned &&
      `    if not re.fullmatch("[0-9]{10}", timestamp) or abs(time.time() - int(timestamp)) > ${TOLERANCE_SECONDS}:
        return False`,
    parts.length > 1 && `    signed = ${parts.join(" + ")}`,
    compare(plan, parts.length > 1 ? "signed" : "body"),
    "",
    `@app.post("/webhooks")`,
    "def receive():",
    "    body = request.get_data()",
    "    if not is_verified(body):",
    `        return "", 401`,
    READ[plan.body],
    `    return "", 204`,
  );
}

function bytesOf(expression: string): string {
  return expression.includes(" + ") ? `(${expression}).encode()` : `${expression}.encode()`;
}

function keyOf({ isEd25519, isKeyBase64 }: Plan): string {
  if (isEd25519)
    return `key = VerifyKey(base64.b64decode(os.environ["WEBHOOK_PUBLIC_KEY"].removeprefix("whpk_")))`;
  // Python rejects missing padding, and ignores too much.
  return isKeyBase64
    ? `key = base64.b64decode(os.environ["WEBHOOK_SECRET"].removeprefix("whsec_") + "==")`
    : `key = os.environ["WEBHOOK_SECRET"].encode()`;
}

function compare({ isEd25519, hash, encoding, expected, separator }: Plan, signed: string): string {
  if (isEd25519)
    return `    for item in header.split(" "):
        try:
            key.verify(signed, base64.b64decode(item.removeprefix("v1a,")))
            return True
        except (BadSignatureError, ValueError):
            continue
    return False`;
  const digest = `hmac.digest(key, ${signed}, "${hash}")`;
  return lines(
    `    signature = ${encoding === "hex" ? `${digest}.hex()` : `base64.b64encode(${digest}).decode()`}`,
    `    expected = ${bytesOf(expected)}`,
    separator
      ? `    return any(hmac.compare_digest(item.encode(), expected) for item in header.split(${separator}))`
      : "    return hmac.compare_digest(header.encode(), expected)",
  );
}
