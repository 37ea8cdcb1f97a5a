import { type ReactNode } from "react";
import { Link } from "wouter";

import { CopyButton } from "./button.tsx";
import { type Tone } from "./feedback.tsx";
import { Highlighted } from "./highlighted.tsx";

/** A list of names and values. Items whose value is undefined or empty are left out. */
export function Details({
  items,
}: {
  readonly items: readonly (readonly [name: string, value: ReactNode])[];
}) {
  return (
    <dl className="details">
      {items
        .filter(([, value]) => value !== undefined && value !== "")
        .map(([name, value], index) => (
          <div key={index}>
            <dt>{name}</dt>
            <dd>{value}</dd>
          </div>
        ))}
    </dl>
  );
}

interface StatProps {
  readonly label: string;
  readonly value: ReactNode;
  readonly note?: ReactNode;
  readonly tone?: Tone | undefined;
  /** The page that explains the figure. */
  readonly href?: string;
}

/** A card with one figure. Put several in an element with the class "stats". */
export function Stat({ label, value, note, tone = "neutral", href }: StatProps) {
  const content = (
    <>
      <span className="muted">{label}</span>
      <strong className={`text-${tone}`}>{value}</strong>
      {note !== undefined && <small className="muted">{note}</small>}
    </>
  );
  if (href === undefined) return <div className="stat">{content}</div>;
  return (
    <Link className="stat" href={href}>
      {content}
    </Link>
  );
}

const MAX_SHOWN_CHARACTERS = 20_000;

const SYNTAX =
  /(?<comment>(?<=^|\s)(?:\/\/|#) .*)|(?<field>"(?:[^"\\\n]|\\.)*"(?=:))|(?<string>"(?:[^"\\\n]|\\.)*")|(?<number>-?\d[\d.eE+-]*)|(?<keyword>\b(?:true|false|null|import|from|const|new|try|catch|except|def|func|if|return)\b)|\w+|\s+|[^]/g;

interface CodeBlockProps {
  readonly text: string;
  readonly label: string;
  /** Colours the text as JSON or source code. */
  readonly highlight?: boolean;
}

/** Preformatted text with a copy button. Very long text is shown in part and copied in full. */
export function CodeBlock({ text, label, highlight = false }: CodeBlockProps) {
  const shown = text.slice(0, MAX_SHOWN_CHARACTERS);
  return (
    <div className="code-block">
      <pre tabIndex={0} role="group" aria-label={label}>
        {highlight ? <Highlighted text={shown} syntax={SYNTAX} /> : shown}
        {text.length > MAX_SHOWN_CHARACTERS && <span className="muted">{"\n"}… Copy to get the rest.</span>}
      </pre>
      <CopyButton text={text} />
    </div>
  );
}
