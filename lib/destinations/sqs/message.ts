import { type SqsDestination } from "#core/subscriptions/subscription.ts";
import { type SqsQueue } from "#gen/weir/v1/subscription_pb.ts";

import { type AddressPolicy, originOf } from "../address-policy.ts";
import {
  type Check,
  type DestinationMessage,
  type FieldChecks,
  type Outbound,
  type Plain,
} from "../driver.ts";
import { readLimits, toLimitFields } from "../limits.ts";

/** What is encrypted of an SQS subscription. */
export interface SqsSecrets {
  /** Absent after a change of origin erased it. */
  readonly secretAccessKey?: string | undefined;
}

export type PlainSqs = Plain<"sqs", SqsSecrets>;

/** Public, FIPS, dual-stack and VPC endpoints, and then the legacy ones. */
const REGIONAL_HOSTS = [
  /(?:^|\.)sqs(?:-fips)?\.([a-z\d-]+)\.(?:(?:vpce\.)?amazonaws\.com(?:\.cn)?|api\.aws)$/,
  /^([a-z\d-]+)\.queue\.amazonaws\.com(?:\.cn)?$/,
];

/** Implements `Driver.toMessage`. */
export function toSqsMessage(queue: SqsDestination): DestinationMessage {
  const { url: queueUrl, region, accessKeyId } = queue;
  const missingCredentials = [...(queue.missingCredentials ?? [])];
  return {
    case: "sqs",
    value: { queueUrl, region, accessKeyId, ...toLimitFields(queue), missingCredentials },
  };
}

/** Implements `Driver.read`. */
export function readSqs(
  message: SqsQueue,
  fields: FieldChecks,
  { policy }: Outbound,
  before?: PlainSqs,
): PlainSqs {
  const { check } = fields;
  const { queueUrl: url, accessKeyId } = message;
  const urlProblem = checkQueueUrl(url, policy);
  check("queue_url", urlProblem);
  const region = urlProblem === undefined ? readRegion(message, before?.destination, check) : "";
  check("access_key_id", checkAccessKeyId(accessKeyId));
  const secretAccessKey = readSecret(message, before, check);
  const destination: SqsDestination = {
    kind: "sqs",
    url,
    region,
    accessKeyId,
    ...readLimits(message, fields),
    missingCredentials: secretAccessKey === undefined ? ["secret_access_key"] : undefined,
  };
  return { destination, secrets: { secretAccessKey } };
}

function checkQueueUrl(text: string, policy: AddressPolicy): string | undefined {
  const url = URL.parse(text);
  // SQS gets the URL as text, so that is what must end with the name.
  const isQueue =
    url !== null &&
    /^https?:\/\/[^?#@]+\/[\w-]{1,80}(\.fifo)?$/.test(text) &&
    !/^\/(\d{12})?$/.test(url.pathname);
  return isQueue
    ? policy.checkUrl(text)
    : "Give the queue's URL, such as https://sqs.eu-west-1.amazonaws.com/123456789012/orders, and not its ARN or name.";
}

function readRegion(
  { queueUrl, region }: SqsQueue,
  before: SqsDestination | undefined,
  check: Check,
): string {
  const named = regionIn(new URL(queueUrl).hostname);
  if (named === undefined) {
    if (!/^[a-z\d-]{1,64}$/.test(region))
      check("region", "The queue's URL names no region. Give one, such as eu-west-1.");
    return region;
  }
  // An update that changes only the URL still has the old URL's region.
  const isLeftOver = region === before?.region && queueUrl !== before.url;
  if (region !== "" && region !== named && !isLeftOver)
    check("region", `The queue's URL is in ${named}. Give that region, or none.`);
  return named;
}

function regionIn(host: string): string | undefined {
  if (host === "queue.amazonaws.com") return "us-east-1";
  return REGIONAL_HOSTS.map((pattern) => pattern.exec(host)?.[1]).find(Boolean);
}

function checkAccessKeyId(id: string): string | undefined {
  if (!/^[\w.-]{1,128}$/.test(id)) return "Give the access key's id, such as AKIAIOSFODNN7EXAMPLE.";
  return id.startsWith("ASIA")
    ? "This is a temporary key, which needs a session token and expires. Give the access key of an IAM user."
    : undefined;
}

function readSecret(
  { queueUrl, accessKeyId, secretAccessKey }: SqsQueue,
  before: PlainSqs | undefined,
  check: Check,
): string | undefined {
  if (secretAccessKey !== "") {
    if (!/^[!-~]{1,256}$/.test(secretAccessKey))
      check("secret_access_key", "Must be at most 256 printable ASCII characters, without spaces.");
    return secretAccessKey;
  }
  if (before?.destination.accessKeyId === accessKeyId)
    return originOf(queueUrl) === originOf(before.destination.url)
      ? before.secrets.secretAccessKey
      : undefined;
  check("secret_access_key", "Give the secret of this access key.");
  return undefined;
}
