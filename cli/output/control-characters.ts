// What others have written, shown on a terminal: it must not be able to move the cursor, or to turn a row around.

/** The text with a sign in place of each control character and each that changes the direction of writing. */
export function withoutControls(text: string): string {
  return text.replace(/[\p{Cc}\p{Bidi_Control}]/gu, "\ufffd");
}

/** The same JSON with escapes for U+007F to U+009F, controls that JSON.stringify leaves as they are. */
export function escapeControls(json: string): string {
  return json.replace(/[\u007f-\u009f]/g, (control) => `\\u00${control.charCodeAt(0).toString(16)}`);
}
