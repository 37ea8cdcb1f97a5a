/** A piece of text, with the CSS class that colours it, if any. */
interface Token {
  readonly from: number;
  readonly text: string;
  readonly className: string | undefined;
}

/** Splits a text into the matches of `syntax`. A match of the group NAME gets the class syntax-NAME. */
export function tokenize(source: string, syntax: RegExp): Token[] {
  return [...source.matchAll(syntax)].map(({ 0: text, index, groups = {} }) => {
    const kind = Object.keys(groups).find((name) => groups[name] !== undefined);
    return { from: index, text, className: kind && `syntax-${kind}` };
  });
}

/** A text with its tokens coloured. `syntax` must match every character. */
export function Highlighted(props: { readonly text: string; readonly syntax: RegExp }) {
  return tokenize(props.text, props.syntax).map(({ from, text, className }) => (
    <span key={from} className={className}>
      {text}
    </span>
  ));
}
