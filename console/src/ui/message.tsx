/** A backtick within a word, or within the quotes of a value, belongs to the user's own text. */
const CODE = /(?<=^|\s)`(.+?)`(?=[\s.,]|$)/s;

/** A message of the server or the filter parser, with the parts that it puts between backticks shown as code. */
export function Message({ text }: { readonly text: string }) {
  // `split` puts what the pattern captures at the odd indexes.
  return text.split(CODE).map((part, index) => (index % 2 === 0 ? part : <code key={index}>{part}</code>));
}

/** Such a message without its backticks, for a place that takes only text. */
export function toPlainMessage(text: string): string {
  return text.split(CODE).join("");
}
