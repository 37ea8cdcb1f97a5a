// What a row of the providers' table can say.

/** How requests are signed. The same data serves to sign them and to verify them. */
export interface SignatureFormat {
  /** The header with the signature. */
  readonly header: string;
  /** That header's value, with `${signature}` and perhaps `${timestamp}` or `${timestamp_ms}`. */
  readonly value: string;
  /** Set if the value is a list, whose item with the signature is repeated for each secret. */
  readonly separator?: string;
  /** What is signed, with `${body}`, and perhaps the timestamp, `${id}`, `${method}`, `${url}` and `${header.NAME}`. */
  readonly signedText: string;
  /** Set if `${body}` does not stand for the body's bytes, but for what twilio.ts makes of them. */
  readonly body?: "twilio";
  /** How the URL that the provider signs may differ from the one that it requests. */
  readonly urlMayDiffer?: "in its port and query" | "in escapes";
  /** A signed timestamp may have any age. The event's default id must then be a hash of the body, so that a replay is a duplicate. */
  readonly anyAge?: true;
  readonly hash: (typeof HASHES)[number];
  readonly encoding: (typeof ENCODINGS)[number];
  /**
   * The HMAC's key is the secret's text, or the base64 after its `whsec_`. The others have no HMAC: a token is sent as it is,
   * and with ECDSA the secret is one half of a key pair.
   */
  readonly secret: "text" | "base64" | "token" | "ecdsa";
  readonly timestampHeader?: string | undefined;
  /** The header with the signed id. */
  readonly idHeader?: string;
  /** How a second signature differs that the provider sends too. Weir sends it, but a source does not rely on it. */
  readonly second?: Pick<SignatureFormat, "header"> &
    Partial<Pick<SignatureFormat, "value" | "hash" | "onlyWith">>;
  /** With a token, how the provider signs if its user chooses that instead, or as well. A source accepts either. */
  readonly alternative?: SignatureFormat;
  /** The signature is sent only in a request that has this header. */
  readonly onlyWith?: string;
}

/** The values of SignatureHash in proto/weir/v1/signature.proto, in its order from 1. */
export const HASHES = ["sha256", "sha1", "sha512"] as const;
/** The values of SignatureEncoding, likewise. */
export const ENCODINGS = ["hex", "base64"] as const;

/** A header, a query parameter, or a member of a JSON body or a form, such as "body:data.id". */
export type Location = `${"header" | "query" | "body"}:${string}`;

/** How a source reads a provider's requests. Of several locations, the first with a value counts. */
export interface InboundFormat {
  readonly id: readonly Location[];
  readonly type: readonly Location[];
  /** Where a request without `type` may have one, and the prefix that keeps its values apart from those of `type`. */
  readonly otherType?: { readonly at: Location; readonly prefix: string };
  /** Stands for a type that the request does not have. Default: "unknown". */
  readonly defaultType?: string;
  /** Follows the type, after a dot. */
  readonly action?: Location;
  readonly subject: readonly Location[];
  /** Begins each event's type. Default: the source's id. */
  readonly typePrefix?: string;
  /** What the provider has between the parts of a type, where Weir has a dot. */
  readonly typeSeparator?: string;
  /** The headers that are kept, each with the extension that holds it. None may change when a request is sent again. */
  readonly headers: Readonly<Record<string, string>>;
  /** Further headers that are kept. The event names them, so a subscription forwards them without being told. */
  readonly keptHeaders?: readonly string[];
  /** Like `keptHeaders`, but a redelivery may differ in them. Add a provider's new headers here, because stored events lack them. */
  readonly extraHeaders?: readonly string[];
  /** The query parameters that are kept and forwarded. It is "all" if the provider signs the URL. */
  readonly keptQuery?: readonly string[] | "all";
  /** The provider sends one event with different bodies. Its events are recognised by `typePrefix`. */
  readonly bodyVaries?: true;
  /**
   * The member in which each element of the body counts the provider's attempts. The hash that replaces a missing id is that of
   * the first attempt's body. Its events are recognised by `typePrefix`.
   */
  readonly attemptCounter?: string;
  /** Distinct events can have equal bodies, so a request without an id gets a new one instead of its body's hash. */
  readonly bodiesRepeat?: true;
  /** The User-Agent of a forwarded request, if handlers test for the provider's. */
  readonly userAgent?: string;
  /** How long the provider waits for an answer. */
  readonly waitSeconds: number;
  /** A header that begins with the first prefix may begin with the second instead. Both are in lower case. */
  readonly headerAlias?: readonly [string, string];
  readonly handshakes?: readonly Handshake[];
  /** The answer to an event. Default: none. */
  readonly acknowledgement?: { readonly contentType: "text/xml"; readonly body: string };
}

/** A request with which a provider tests a URL. It is answered, and is no event. */
export interface Handshake {
  /** It has `value` at the location `at`. */
  readonly at: Location;
  readonly value: string;
  /** What shows that it is the provider's. One with a verify token is a GET, and has it at `verifyToken`. */
  readonly proof: "signature" | "verify token" | "none";
  readonly verifyToken?: Location;
  /** The answer is the text at this location. Default: it is empty. */
  readonly echo?: Location;
  /** The answer is JSON with that text and its HMAC. A text with `signedTextsHave` is refused, so that no answer signs an event. */
  readonly withHmac?: Readonly<Record<"textMember" | "hmacMember" | "signedTextsHave", string>>;
}
