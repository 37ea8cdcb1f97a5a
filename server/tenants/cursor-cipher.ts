import { createCipheriv, createDecipheriv, createHmac, randomBytes } from "node:crypto";

/** Hides what cursors and page tokens say about positions and ids. Both functions leave "" as it is. */
export interface CursorCipher {
  /** Returns URL-safe text that differs on every call, so that nobody can tell whether a position has moved. */
  encrypt(this: void, cursor: string): string;
  /**
   * Returns what was encrypted. For anything else, such as another tenant's cursor, it returns text that is not base64,
   * which the caller then rejects like any malformed cursor.
   */
  decrypt(this: void, text: string): string;
}

const ALGORITHM = "aes-256-gcm";
const NONCE_BYTES = 12;
const TAG_BYTES = 16;
/** A cursor grows with its offsets, so it is padded to this length, or to a power of two above it. */
const MIN_LENGTH = 128;
const MALFORMED = "!";

/** Creates the cipher of one tenant. Its cursors are valid on every server that has the same `installationKey`. */
export function createCursorCipher(installationKey: Uint8Array, tenant: string): CursorCipher {
  const key = createHmac("sha256", installationKey).update(tenant).digest();
  return {
    encrypt(cursor) {
      if (cursor === "") return "";
      const padded = cursor.padEnd(Math.max(MIN_LENGTH, 2 ** Math.ceil(Math.log2(cursor.length))));
      const nonce = randomBytes(NONCE_BYTES);
      const cipher = createCipheriv(ALGORITHM, key, nonce);
      const parts = [nonce, cipher.update(padded), cipher.final(), cipher.getAuthTag()];
      // A leading letter keeps a command line from taking it for a flag.
      return `t${Buffer.concat(parts).toString("base64url")}`;
    },
    decrypt(text) {
      if (text === "") return "";
      if (!/^t[\w-]+$/.test(text)) return MALFORMED;
      const bytes = Buffer.from(text.slice(1), "base64url");
      try {
        const decipher = createDecipheriv(ALGORITHM, key, bytes.subarray(0, NONCE_BYTES), {
          authTagLength: TAG_BYTES,
        });
        decipher.setAuthTag(bytes.subarray(-TAG_BYTES));
        const padded = [decipher.update(bytes.subarray(NONCE_BYTES, -TAG_BYTES)), decipher.final()];
        return Buffer.concat(padded).toString().trimEnd();
      } catch {
        return MALFORMED;
      }
    },
  };
}
