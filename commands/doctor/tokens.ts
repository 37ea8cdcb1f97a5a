import { isUntrustedCertificate } from "#core/tls.ts";
import { type Config } from "#runtime/config.ts";
import { type Finding } from "#runtime/finding.ts";
import { isLoopbackHost } from "#runtime/http.ts";
import { silentLogger } from "#runtime/log.ts";
import { OperatorError } from "#runtime/service.ts";

import { MAX_TOKEN_BYTES } from "../../server/auth/jwt.ts";
import { createTokenKeys, type TokenKeys } from "../../server/auth/token-keys.ts";
import { isApiKey } from "./api-keys.ts";
import { checkSampleToken } from "./sample-token.ts";

const check = "Token keys";

/** Checks that tokens can be verified, and verifies the sample token unless it is an API key. */
export async function checkTokens(
  { jwt, http, admin }: Pick<Config, "jwt" | "http" | "admin">,
  token: string | undefined,
): Promise<Finding[]> {
  let keys: TokenKeys;
  try {
    keys = createTokenKeys({ source: jwt.key, algorithm: jwt.algorithm, log: silentLogger });
  } catch (error) {
    if (!(error instanceof OperatorError)) throw error;
    const remedy = "Configure a key that matches WEIR_JWT_ALGORITHM.";
    return [{ check, status: "problem", message: `${error.message}.`, remedy }];
  }
  return [
    await checkKeys(jwt, keys),
    ...checkHeaderLimit(http),
    ...(isApiKey(token, admin) ? [] : [await checkSampleToken(jwt, keys, token)]),
  ];
}

async function checkKeys({ key, algorithm }: Config["jwt"], keys: TokenKeys): Promise<Finding> {
  if (key.kind !== "jwks" && key.kind !== "discovery")
    return { check, status: "ok", message: `The configured key can verify ${algorithm}.` };
  const [setting, url] = key.kind === "jwks" ? ["WEIR_JWKS_URL", key.url] : ["WEIR_JWT_ISSUER", key.issuer];
  const reason = await keys.probe?.();
  if (reason !== undefined) {
    const exactly =
      key.kind === "discovery"
        ? " It must match the issuer's name exactly, including any trailing slash."
        : "";
    const remedy = isUntrustedCertificate(reason)
      ? "Set NODE_EXTRA_CA_CERTS=FILE, where FILE has the issuer's certificate authority in PEM."
      : `Check ${setting}.${exactly} Also check WEIR_JWT_ALGORITHM, and that the issuer is reachable from here.`;
    return {
      check,
      status: "problem",
      message: `${reason.charAt(0).toUpperCase()}${reason.slice(1)}.`,
      remedy,
    };
  }
  const message = `The issuer has a key for ${algorithm}.`;
  const { protocol, hostname } = new URL(url);
  if (protocol === "https:" || isLoopbackHost(hostname)) return { check, status: "ok", message };
  const remedy = `Use an HTTPS URL in ${setting}.`;
  return {
    check,
    status: "note",
    message: `${message} Without TLS, the key can be replaced in transit.`,
    remedy,
  };
}

function checkHeaderLimit({ maxHeaderBytes }: Config["http"]): Finding[] {
  if (maxHeaderBytes > MAX_TOKEN_BYTES) return [];
  const message = `WEIR_MAX_HEADER_SIZE leaves no room for a token of ${MAX_TOKEN_BYTES / 1024} KiB.`;
  const remedy = "Raise it if your tokens list many groups.";
  return [{ check: "Token size", status: "note", message, remedy }];
}
