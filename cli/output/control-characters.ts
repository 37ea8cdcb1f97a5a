// Untrusted text on a terminal must not be able to move the cursor or reverse the text direction.

/** Replaces control and bidirectional formatting characters with U+FFFD. */
export function withoutControls(text: string): string {
  return text.replace(/[\p{Cc}\p{Bidi_Control}]/gu, "\ufffd");
}

/** Escapes the control characters U+007F to U+009F, which JSON.stringify leaves unescaped. */
export function escapeControls(json: string): string {
  return json.replace(/[\u007f-\u009f]/g, (control) => `\\u00${control.charCodeAt(0).toString(16)}`);
}
