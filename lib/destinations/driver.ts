import { type MessageInitShape } from "@bufbuild/protobuf";
import { type Duration } from "@bufbuild/protobuf/wkt";

import { type Attempt } from "#core/deliveries/delivery.ts";
import { type Result } from "#core/reason.ts";
import { type PushDestination, type PushKind, type RetryPolicy } from "#core/subscriptions/subscription.ts";
import { type OutgoingEvent } from "#core/subscriptions/template-fields.ts";
import { type Subscription, type SubscriptionSchema } from "#gen/weir/v1/subscription_pb.ts";
import { type SpanStart } from "#runtime/telemetry/tracing.ts";

import { type AddressPolicy } from "./address-policy.ts";
import { type Cache } from "./cache.ts";
import { type ConnectionSignal } from "./connection-tracker.ts";
import { type Exchange, type HttpClient } from "./http-client.ts";

/**
 * Everything that differs between the kinds of destination that Weir sends to. Storage, encryption, retries, circuits
 * and rate limits are the same for all. test/destinations/ states what an implementation must do.
 */
export interface Driver<Kind extends PushKind = PushKind, Secrets extends object = object> {
  /**
   * Checks a message and fills in the defaults. The result is meaningful only if no problem was reported.
   *
   * @param before the destination before an update. A credential that the message leaves empty is taken from it if it
   * would still go to the same origin, and is otherwise listed as missing.
   */
  read(
    message: MessageOf<Kind>,
    fields: FieldChecks,
    outbound: Outbound,
    before?: Plain<Kind, Secrets>,
  ): Plain<Kind, Secrets>;
  /**
   * The reverse of `read`, with the credentials left empty.
   *
   * @param shortensUrls leaves only the origin of each URL that could be a credential.
   */
  toMessage(destination: DestinationOf<Kind>, shortensUrls: boolean): DestinationMessage;
  /** What an audit entry says of where requests go, besides the origin of its URL. */
  auditDetails?(destination: DestinationOf<Kind>): Readonly<Record<string, string | undefined>>;
  /** The name of an attempt's span, and the attributes that only this kind has. They hold nothing that can be a credential. */
  describeSpan(destination: DestinationOf<Kind>): Pick<SpanStart<Kind>, "name" | "attributes">;
  /**
   * Asks the receiver before a new or changed destination is stored, and returns what to store.
   *
   * @param run makes a request within the limits of the call.
   */
  confirm?(
    plain: Plain<Kind, Secrets>,
    outbound: Outbound,
    run: <T>(start: () => Exchange<T>) => Promise<T>,
    before?: DestinationOf<Kind>,
  ): Promise<Result<DestinationOf<Kind>>>;
  /** Set if requests are signed with keys that Weir keeps. */
  readonly signing?: {
    /** Whether the user may choose the secret. */
    takesSecret(destination: DestinationOf<Kind>): boolean;
    /** Returns why a secret cannot be that of the destination's extra signature, or undefined if it can. */
    checkExtraSecret(destination: DestinationOf<Kind>, secret: string): string | undefined;
    /**
     * Adds a key for each secret that is given, or a random signing key if none is. The ones that they replace expire by
     * `oldKeysExpireAt`, in milliseconds since 1970. The result's `secret` is what the receiver must be told, or "".
     */
    addKey(
      plain: Plain<Kind, Secrets>,
      given: NewSecrets,
      oldKeysExpireAt: number,
    ): Result<Plain<Kind, Secrets> & { readonly secret: string }>;
  };
  /** Returns what sends events to it. It opens no connection yet. */
  createEndpoint(plain: Plain<Kind, Secrets>, outbound: Outbound, retry: RetryPolicy): Endpoint;
}

type DestinationOf<Kind> = Extract<PushDestination, { readonly kind: Kind }>;
type MessageOf<Kind> = Extract<Subscription["destination"], { case: Kind }>["value"];

/** The field `destination` of a Subscription message. */
export type DestinationMessage = NonNullable<MessageInitShape<typeof SubscriptionSchema>["destination"]>;

/** A destination with its secrets in plain text. They are stored as encrypted JSON. */
export interface Plain<Kind extends PushKind = PushKind, Secrets extends object = object> {
  readonly destination: DestinationOf<Kind>;
  readonly secrets: Secrets;
}

/** The secrets that a request gives. "" stands for none. */
export interface NewSecrets {
  readonly secret: string;
  readonly extraSecret?: string;
}

/** Reports what is wrong with a field of a message, if anything is. */
export type Check = (field: string, problem: string | undefined) => void;

export interface FieldChecks {
  readonly check: Check;
  /** Reads a duration as milliseconds, and reports it if it is out of range. */
  readonly duration: (
    field: string,
    value: Duration | undefined,
    range: { readonly min: number; readonly max: number },
  ) => number | undefined;
}

/** One owner's way out of the process. The operator and tenants share no connection or access token. */
export interface Outbound {
  /** Undefined for the operator. */
  readonly tenant: string | undefined;
  readonly policy: AddressPolicy;
  /** It obeys the policy. A driver makes no request without it. */
  readonly client: HttpClient;
  readonly cache: Cache;
  /** This installation's name, for receivers. */
  readonly origin: string;
}

/**
 * Sends an event, as one attempt, within the destination's timeout. The result hides its credentials.
 *
 * @param webhookId is the same for every attempt of a delivery, so that the receiver can skip repeats.
 */
export type Endpoint = (webhookId: string, event: OutgoingEvent) => Exchange<Sent>;

/** An attempt that has ended. */
export interface Sent {
  readonly attempt: Omit<Attempt, "probe">;
  readonly retryAfterMs?: number | undefined;
  /** As in the HTTP client's result. */
  readonly connection?: ConnectionSignal | undefined;
  /** As in the HTTP client's result. If it is set, the attempt does not count. */
  readonly localFault?: string | undefined;
}
