/** What the panel shows about a running Weir. */
export interface PanelFacts {
  /** What runs the `weir` command in another terminal. */
  readonly command: string;
  /** What starts Weir with the demo. */
  readonly demoCommand: string;
  /** Whether the demo is running. */
  readonly isDemo: boolean;
  /** The server's base URL. */
  readonly url: string;
  /** The workers' base URL. */
  readonly workersUrl: string;
  readonly hasConsole: boolean;
  readonly token: string;
  /** How long the token is valid, such as "24 hours". */
  readonly tokenLife: string;
  /** Whether there is a single broker, and so only one copy of each event. */
  readonly oneCopy: boolean;
  /** The problems that worker roles report. */
  readonly problems: readonly string[];
  /** The folder to delete in order to start over. Undefined if that would leave data in external services. */
  readonly resetFolder: string | undefined;
  readonly logs: string;
  /** The env file for additional processes. */
  readonly envFile: string;
}

/** The final output on a host that looks like production. It has no token, because such a host keeps the output as a log. */
export function productionPanel(facts: PanelFacts, hasExternalDatabase: boolean): string {
  const ignored = hasExternalDatabase
    ? ""
    : "  It ignores DATABASE_URL, and keeps its database on this machine's disk.\n";
  return `
  Weir is running at ${facts.url}
${describeProblems(facts)}
  This command is for development, but NODE_ENV is production, so it prints no token.
${ignored}  In production, run \`weir serve\` instead (in a clone, \`npm run weir -- serve\`). See docs/operating/running.md.

  Logs: ${facts.logs}
  Ctrl-C stops everything.

`;
}

/** Returns the launcher's final output: the URLs, a token, and two commands to paste into another terminal. */
export function panel(facts: PanelFacts): string {
  const copies = facts.oneCopy
    ? "With a single Kafka broker there is only one copy of each event. Use three brokers in production."
    : "";
  return `
  Weir is running at ${facts.url}
${copies === "" ? "" : `  ${copies}\n`}${describeProblems(facts)}${consoleLink(facts)}
  A token with every scope, valid for ${facts.tokenLife} (${facts.command} token creates more):

${facts.token}

  Post an event, from another terminal in this folder:

${postLine(facts)}

  Find it again:

${searchLine(facts)}

  ${describeDemo(facts)}

  Workers: ${facts.workersUrl}/readyz, ${facts.workersUrl}/metrics
  Logs: ${facts.logs}
  Settings for additional processes: ${facts.envFile}
  Ctrl-C stops everything.

`;
}

function describeDemo({ demoCommand, isDemo }: PanelFacts): string {
  return isDemo
    ? "The demo is sending sample events to its subscriptions and tenants. They remain after a start without --demo, until you delete them."
    : `For sample events, subscriptions and dead letters, stop Weir and run: ${demoCommand}`;
}

/** The token is in the fragment, which a browser does not send to the server. */
function consoleLink({ hasConsole, url, token }: PanelFacts): string {
  return hasConsole ? `\n  Open the console, signed in:\n\n${url}/console/#token=${token}\n` : "";
}

/** Describes the workers' problems and what to do about them. */
function describeProblems({ problems, resetFolder, envFile }: PanelFacts): string {
  if (problems.length === 0) return "";
  const reset =
    resetFolder === undefined ? "" : ` To start over with no data, stop Weir and delete ${resetFolder}.`;
  return `
  SOME WORKERS HAVE PROBLEMS. The server accepts events, but the workers report:

${problems.map((problem) => `  ${problem}\n`).join("")}
  They resume automatically once this is fixed. Run any SQL against WEIR_DATABASE_URL (see
  ${envFile}) with psql or another client.${reset}
`;
}

/** A command for sh, bash and zsh that posts an event with a new id and the current time. */
export function postLine({ url, token }: Pick<PanelFacts, "url" | "token">): string {
  const event =
    quote('{"specversion":"1.0","id":"hello-') +
    '"$(date +%s)"' +
    quote('","source":"/hello","type":"com.example.hello","time":"') +
    '"$(date -u +%Y-%m-%dT%H:%M:%SZ)"' +
    quote('","data":{"greeting":"hello, world"}}');
  return [
    `curl -sS${url.startsWith("https:") ? " --insecure" : ""} ${quote(`${url}/v1/events`)}`,
    `-H ${quote(`Authorization: Bearer ${token}`)}`,
    `-H ${quote("Content-Type: application/cloudevents+json")}`,
    `-d ${event}`,
  ].join(" ");
}

/** A command for sh, bash and zsh that prints the events that {@link postLine} has posted, with their data. */
export function searchLine({ command, url, token }: Pick<PanelFacts, "command" | "url" | "token">): string {
  const insecure = url.startsWith("https:") ? " NODE_TLS_REJECT_UNAUTHORIZED=0" : "";
  return `WEIR_URL=${quote(url)} WEIR_TOKEN=${token}${insecure} ${command} export --format readable ${quote('source = "/hello"')}`;
}

/** Quotes any text as one word for a POSIX shell. */
export function quote(text: string): string {
  return /^[\w@%+=:,./-]+$/.test(text) ? text : `'${text.replaceAll("'", `'\\''`)}'`;
}
