import { type StartedEntry } from "#postgres/audit/entries.ts";
import { AUDIT_MESSAGE, type Logger } from "#runtime/log.ts";

/**
 * Logs a change, so that an operator can repeat it after a restore, which loses the audit log too. The request is left out,
 * because it can have URLs, filters and examples. docs/operating/restore.md relies on the message and
 * the fields.
 */
export function logChange(
  log: Logger,
  { method, resource, principal }: StartedEntry,
  { isPublic, result }: { readonly isPublic?: boolean; readonly result?: string },
): void {
  log.info(AUDIT_MESSAGE, {
    method,
    resource: printable(resource),
    principal: printable(principal),
    public: isPublic,
    result,
  });
}

/** JSON escapes only some of the characters that can control a terminal or end a line. */
function printable(text: string): string {
  return text.replace(/[\p{Cc}\p{Bidi_Control}\p{Zl}\p{Zp}]/gu, encodeURIComponent);
}
