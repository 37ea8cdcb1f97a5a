/** A description: paragraphs, lists and `code`. Nothing else is markup, so HTML and links stay text. */
export function Prose({ text = "" }: { readonly text: string | undefined }) {
  const blocks = text.split(/\n{2,}/).filter((block) => block !== "");
  return (
    <div className="api-prose">
      {blocks.map((block, index) => {
        const [lead = "", ...items] = `\n${block}`.split("\n- ");
        return (
          <div key={index}>
            {lead !== "" && <p>{withCode(lead)}</p>}
            {items.length > 0 && (
              <ul>
                {items.map((item, position) => (
                  <li key={position}>{withCode(item)}</li>
                ))}
              </ul>
            )}
          </div>
        );
      })}
    </div>
  );
}

/** Shows the text between backticks as code. */
export function withCode(text: string) {
  return text
    .split(/`([^`]+)`/)
    .map((part, index) => (index % 2 === 0 ? part : <code key={index}>{part}</code>));
}
