/** A piece of a finding's advice: plain text, a command for the terminal, or a link. */
export type Piece = string | { readonly command: string } | { readonly label: string; readonly href: string };

type Action = readonly [args: RegExp, verb: string, label: string, href?: string];

const SUBSCRIPTION = "/subscriptions?name=subscriptions/$1";
const GROUP = "/consumers?name=consumers/$1";

/**
 * The commands that the console has a page or a button for. The verb replaces "run", and the label replaces the command.
 * The patterns capture only characters that are safe in a URL.
 */
const ACTIONS: readonly Action[] = [
  [/^subscriptions list$/, "open", "the subscriptions", "/subscriptions"],
  [/^subscriptions list --tenant - --failing$/, "open", "their list", "/subscriptions?tenant=-&show=failing"],
  [/^(?:subscriptions get|deliveries summary) ([\w-]+)$/, "open", "the subscription", SUBSCRIPTION],
  [/^subscriptions resume ([\w-]+)$/, "use", "Resume", SUBSCRIPTION],
  [/^subscriptions retry-now ([\w-]+)$/, "use", "Retry now", SUBSCRIPTION],
  [/^subscriptions update ([\w-]+) --late-after \w+$/, "use", "“Late after”", `${SUBSCRIPTION}&edit=1`],
  [
    /^subscriptions update ([\w-]+) --expect-every \w+$/,
    "use",
    "“Expect an event every”",
    `${SUBSCRIPTION}&edit=1`,
  ],
  [/^deliveries list ([\w-]+)(?: --overdue)?$/, "open", "the subscription", SUBSCRIPTION],
  [/^deliveries get ([\w/-]+)$/, "open", "the delivery", "/subscriptions?name=$1"],
  [/^deliveries cancel$/, "use", "Cancel delivery on its page"],
  [/^deliveries cancel DELIVERY$/, "use", "Dismiss on its page"],
  [/^deliveries recoveries ([\w-]+)$/, "open", "its recoveries", `${SUBSCRIPTION}&tab=recoveries`],
  [/^deliveries recover ([\w-]+) --failed-since now-1d$/, "use", "Recover", SUBSCRIPTION],
  [
    /^deliveries recover ([\w-]+) --mode missing --since (\S+)$/,
    "use",
    "Recover for the missing deliveries since $2",
    SUBSCRIPTION,
  ],
  [/^consumers show ([\w.-]+)$/, "open", "the consumer group", GROUP],
  [/^consumers restart ([\w.-]+) --to earliest$/, "use", "Reset offsets with “The start of the log”", GROUP],
  [/^dead-letters list$/, "open", "the dead letters", "/dead-letters"],
  [/^outbox entries ([\w-]+)$/, "open", "the outbox", "/outboxes?name=outboxes/$1"],
  [/^sources (?:get|rejections) sources\/([\w-]+)$/, "open", "$1", "/sources?name=sources/$1"],
  [/^keys delete ([\w.-]+)$/, "delete", "the key $1", "/keys"],
];

/** Text in backticks, or a command without them, which follows a colon and ends the advice. One command has neither. */
const COMMAND =
  /(\brun:? |: )?(?:`([^`]+)`|((?<=: )(?:npm run weir --|weir) .+$|(?:npm run weir --|weir) dead-letters list))/g;

/** Splits a finding's advice, which is written for the CLI, and puts a link in place of each command that the console can do. */
export function piecesOf(detail: string): Piece[] {
  const pieces: Piece[] = [];
  let end = 0;
  for (const { 0: whole, 1: lead = "", 2: quoted, 3: bare = "", index } of detail.matchAll(COMMAND)) {
    pieces.push(detail.slice(end, index));
    end = index + whole.length;
    const command = quoted ?? bare;
    const args = command.replace(/^(?:npm run weir --|weir) /, "");
    const action = ACTIONS.find(([pattern]) => pattern.test(args));
    if (action === undefined) {
      pieces.push(lead, { command });
      continue;
    }
    const [pattern, verb, label, href] = action;
    const text = args.replace(pattern, label);
    pieces.push(
      lead.startsWith("run") ? `${verb} ` : lead.replace(":", ""),
      href === undefined ? text : { label: text, href: args.replace(pattern, href) },
      end === detail.length ? "." : "",
    );
  }
  return [...pieces, detail.slice(end)];
}
