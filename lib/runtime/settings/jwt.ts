import { DEFAULT_SCOPE_CLAIMS, type ScopeClaims } from "#core/scope-claims.ts";

import { duration, file, flag, listOf, oneOf, pem, text, url } from "./schemas.ts";
import { defineGroup, type Report } from "./setting.ts";

/** The supported signature algorithms. */
export type JwtAlgorithm = `${"HS" | "RS" | "ES"}${256 | 384 | 512}` | "EdDSA";

/** Where the key that verifies tokens comes from. */
export type JwtKeySource =
  | { readonly kind: "secret"; readonly secret: string }
  | { readonly kind: "publicKey"; readonly pem: string }
  | { readonly kind: "jwks"; readonly url: string }
  | { readonly kind: "discovery"; readonly issuer: string };

/** How tokens are verified. */
export interface JwtConfig {
  readonly algorithm: JwtAlgorithm;
  readonly key: JwtKeySource;
  /** The required `iss` claim. Not checked if undefined. */
  readonly issuer: string | undefined;
  /** A token's `aud` must name one of these. */
  readonly audiences: readonly string[] | undefined;
  readonly anyAudience: boolean;
  readonly scopeClaims: ScopeClaims;
  readonly leewayMs: number;
}

/** RFC 7518 section 3.2: the key must be at least as long as the hash output. */
const MIN_BYTES = { HS256: 32, HS384: 48, HS512: 64 } as const;

/** The settings behind {@link JwtConfig}. */
export const JWT = defineGroup({
  title: "Server: tokens",
  settings: {
    algorithm: {
      name: "WEIR_JWT_ALGORITHM",
      schema: oneOf("HS256", "HS384", "HS512", "RS256", "RS384", "RS512", "ES256", "ES384", "ES512", "EdDSA"),
      required: true,
      unit: "algorithm",
      description:
        "The only signature algorithm accepted for JSON Web Tokens: HS256–512, RS256–512, ES256–512 or EdDSA. Needed if another WEIR_JWT_ setting, WEIR_JWKS_URL or WEIR_CONSOLE_OIDC_ISSUER is set. Without any of these settings, the server accepts only API keys and tenant tokens.",
    },
    secret: {
      name: "WEIR_JWT_SECRET",
      schema: text.refine((value) => Buffer.byteLength(value) >= MIN_BYTES.HS256, {
        error: ({ input }) =>
          `must have at least 32 bytes, 48 for HS384, 64 for HS512; it has ${Buffer.byteLength(String(input))}`,
      }),
      unit: "text",
      secret: true,
      description:
        "The shared secret of an HS algorithm; at least 32 bytes for HS256, 48 for HS384, 64 for HS512.",
    },
    publicKey: {
      name: "WEIR_JWT_PUBLIC_KEY",
      schema: pem,
      unit: "PEM",
      description:
        "The public key (SPKI or X.509) of an RS, ES or EdDSA algorithm. Line breaks may be written as \\n.",
    },
    publicKeyFile: {
      name: "WEIR_JWT_PUBLIC_KEY_FILE",
      schema: file.pipe(pem),
      unit: "path",
      description: "A file that contains the public key. An alternative to WEIR_JWT_PUBLIC_KEY.",
    },
    jwksUrl: {
      name: "WEIR_JWKS_URL",
      schema: url("https:", "http:").refine(
        (value) => !/^\w+:\/\/[^/?#]*@/.test(value),
        "must not contain a user name or password, because a key set is public",
      ),
      unit: "URL",
      description: "The URL of the issuer's JSON Web Key Set. An alternative to configuring a key.",
    },
    issuer: {
      name: "WEIR_JWT_ISSUER",
      schema: text,
      protects: true,
      unit: "text",
      description:
        "The required issuer (iss) of a token. Not checked if unset. If no key or WEIR_JWKS_URL is set, the keys are discovered from this URL.",
    },
    audiences: {
      name: "WEIR_JWT_AUDIENCE",
      schema: listOf(text).refine((audiences) => audiences.length > 0, "must name at least one audience"),
      protects: true,
      unit: "list of audiences",
      description:
        "The accepted audiences. A token's aud must name one of them. An RS, ES or EdDSA algorithm needs this setting or WEIR_JWT_ANY_AUDIENCE. With a shared secret and neither setting, a token must have no audience.",
    },
    anyAudience: {
      name: "WEIR_JWT_ANY_AUDIENCE",
      schema: flag,
      default: "false",
      unit: "true or false",
      description:
        "Whether to accept tokens whatever their audience, as for an issuer that sets no aud. A token for another API of the issuer then works if it has one of Weir's scopes.",
    },
    scopeClaims: {
      name: "WEIR_JWT_SCOPE_CLAIMS",
      schema: listOf(text).refine((names) => names.length > 0, "must name at least one claim"),
      default: DEFAULT_SCOPE_CLAIMS.names.join(","),
      protects: true,
      unit: "list of claims",
      description:
        "The claims that hold a token's scopes, as text or as an array. Write a nested claim with dots, such as realm_access.roles.",
    },
    scopePrefix: {
      name: "WEIR_JWT_SCOPE_PREFIX",
      schema: text,
      protects: true,
      unit: "text",
      description:
        "The prefix that the issuer puts before Weir's scopes, such as weir/ in weir/events.read. Scopes without it are ignored.",
    },
    leewayMs: {
      name: "WEIR_JWT_LEEWAY",
      advanced: true,
      schema: duration("0s", "10m"),
      default: "30s",
      unit: "duration",
      description: "The allowed clock skew between the issuer and the server.",
    },
  },
  rules: [
    {
      keys: ["algorithm", "audiences", "anyAudience"],
      check({ algorithm, audiences, anyAudience }, report) {
        if (audiences !== undefined && anyAudience)
          report(
            "WEIR_JWT_ANY_AUDIENCE",
            "must not be true together with WEIR_JWT_AUDIENCE: unset one of them",
          );
        // With a shared secret the tokens may be those of `weir token`, which have no audience.
        if (audiences === undefined && !anyAudience && !algorithm.startsWith("HS"))
          report(
            "WEIR_JWT_AUDIENCE",
            "is not set, so tokens for the issuer's other APIs would work. Set it to the aud of Weir's tokens, or set WEIR_JWT_ANY_AUDIENCE=true if they have none.",
          );
      },
    },
    {
      keys: ["secret", "publicKey", "publicKeyFile", "jwksUrl"],
      check(keys, report) {
        const [first, second] = keySources(keys);
        if (first === undefined || second === undefined) return;
        const reason = "configure exactly one key source";
        report(second[0], `must not be set together with ${first[0]}: ${reason}`);
      },
    },
  ],
  build(
    {
      algorithm,
      issuer,
      audiences,
      anyAudience,
      scopeClaims: names,
      scopePrefix: prefix = "",
      leewayMs,
      ...keys
    },
    report,
  ): JwtConfig | undefined {
    const key = keySource(algorithm, keys, issuer, report);
    return (
      key && { algorithm, key, issuer, audiences, anyAudience, scopeClaims: { names, prefix }, leewayMs }
    );
  },
});

type Keys = Readonly<Record<"secret" | "publicKey" | "publicKeyFile" | "jwksUrl", string | undefined>>;
type Source = readonly [variable: `WEIR_${string}`, JwtKeySource];

/** Returns every configured key source, with its variable. */
function keySources({ secret, publicKey, publicKeyFile, jwksUrl }: Keys): readonly Source[] {
  const sources: Source[] = [];
  if (secret !== undefined) sources.push(["WEIR_JWT_SECRET", { kind: "secret", secret }]);
  if (publicKey !== undefined) sources.push(["WEIR_JWT_PUBLIC_KEY", { kind: "publicKey", pem: publicKey }]);
  if (publicKeyFile !== undefined) {
    sources.push(["WEIR_JWT_PUBLIC_KEY_FILE", { kind: "publicKey", pem: publicKeyFile }]);
  }
  if (jwksUrl !== undefined) sources.push(["WEIR_JWKS_URL", { kind: "jwks", url: jwksUrl }]);
  return sources;
}

/** An issuer that has metadata: an HTTP URL without credentials, query or fragment. */
function isDiscoverable(issuer: string): boolean {
  return /^https?:\/\/[^/?#@]+(\/[^?#]*)?$/.test(issuer) && URL.canParse(issuer);
}

/** Returns the first key source, or else the issuer, and reports a source that does not suit the algorithm. */
function keySource(
  algorithm: JwtAlgorithm,
  keys: Keys,
  issuer: string | undefined,
  report: Report,
): JwtKeySource | undefined {
  const symmetric = algorithm.startsWith("HS");
  const [first] = keySources(keys);
  if (first === undefined) {
    if (!symmetric && issuer !== undefined && isDiscoverable(issuer)) return { kind: "discovery", issuer };
    const wanted = symmetric
      ? "WEIR_JWT_SECRET"
      : "WEIR_JWT_PUBLIC_KEY, WEIR_JWT_PUBLIC_KEY_FILE, WEIR_JWKS_URL, or a URL in WEIR_JWT_ISSUER";
    report("WEIR_JWT_ALGORITHM", `is ${algorithm}, so the key must be set: ${wanted}`);
    return undefined;
  }
  const [name, key] = first;
  if (symmetric !== (key.kind === "secret"))
    report(name, `cannot be used with WEIR_JWT_ALGORITHM ${algorithm}`);
  if (key.kind === "secret" && Object.hasOwn(MIN_BYTES, algorithm)) {
    const minBytes = MIN_BYTES[algorithm as keyof typeof MIN_BYTES];
    const actual = Buffer.byteLength(key.secret);
    if (actual < minBytes)
      report(name, `must have at least ${minBytes} bytes for ${algorithm}; it has ${actual}`);
  }
  return key;
}
