import { type Crypto, type Key } from "./crypto.ts";
import { type SignatureFormat } from "./formats.ts";

/** A source has the public half, and a subscription the private one. */
export type Half = "public" | "private";

const ENCODINGS = { public: ["spki"], private: ["pkcs8", "sec1"] } as const;

/** Reads an ECDSA key on the curve P-256, from PEM or the base64 of DER. Undefined if the text is not such a half. */
export function readKey(text: string, half: Half, crypto: Crypto): Key | undefined {
  // A key that was pasted into a field of one line has lost its line breaks, and is no longer PEM.
  const key = /KEY-----([^-]+)-----END/.exec(text)?.[1] ?? text;
  for (const type of ENCODINGS[half]) {
    const input = { key, encoding: "base64", format: "der", type };
    try {
      const read = half === "public" ? crypto.createPublicKey(input) : crypto.createPrivateKey(input);
      if (read.asymmetricKeyDetails?.namedCurve === "prime256v1") return read;
    } catch {
      // It is not in this encoding.
    }
  }
  return undefined;
}

const PROBLEMS: Readonly<Record<Half, string>> = {
  public: "Give the provider's verification key: a public ECDSA key on the curve P-256, in base64 or PEM.",
  private:
    "Give a private ECDSA key on the curve P-256, in PEM or base64, and give its public key to the receiver. " +
    "To make one, run: openssl ecparam -name prime256v1 -genkey -noout",
};

/** If a format has a key pair, returns why a secret is not this half of one. The text never contains the secret. */
export function checkKey(
  format: SignatureFormat,
  secret: string,
  half: Half,
  crypto: Crypto,
): string | undefined {
  return format.secret === "ecdsa" && readKey(secret, half, crypto) === undefined
    ? PROBLEMS[half]
    : undefined;
}
