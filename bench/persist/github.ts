// Payloads in the shape of GitHub's webhooks: nested users and a repository, whose fields are mostly similar URLs.

type Random = (below: number) => number;
type Json = Readonly<Record<string, unknown>>;

const API = "https://api.github.com";
const USER_LINKS =
  "followers following gists starred subscriptions organizations repos events received_events";
const REPOSITORY_LINKS = `forks keys collaborators teams hooks issue_events events assignees branches tags blobs git_tags git_refs trees
  statuses languages stargazers contributors subscribers subscription commits git_commits comments issue_comment contents compare
  merges archive downloads issues pulls milestones notifications labels releases deployments`;
const WORDS =
  `the a when after before fix add remove update build test release branch request review error timeout cache parser
  client server config docs fails returns should missing empty slow version upgrade check`.split(/\s+/);

/** Creates a payload about a repository, an issue or a pull request. They average 6.6 kB, and each compresses about 5 to 1. */
export function createGithubPayload(random: Random, time: number): Json {
  const repository = createRepository(random(200), time);
  const common = { repository, sender: createUser(random(5_000)) };
  const kind = random(20);
  if (kind < 11) return { action: "starred", ...common };
  const issue = createIssue(random, String(repository["url"]), time);
  if (kind < 19) return { action: "opened", issue, ...common };
  const branch = (ref: string): Json => ({ ref, sha: sha(random), repo: repository });
  return {
    action: "opened",
    pull_request: { ...issue, head: branch(text(random, 1)), base: branch("main") },
    ...common,
  };
}

function createUser(number: number): Json {
  const login = `${wordOf(number)}${number}`;
  return {
    login,
    ...idsOf("User", number),
    avatar_url: `https://avatars.githubusercontent.com/u/${number}?v=4`,
    ...linksOf(`${API}/users/${login}`, USER_LINKS),
    type: "User",
    site_admin: false,
  };
}

function createRepository(number: number, time: number): Json {
  const [owner, name] = [createUser(number % 20), `${wordOf(number)}-${number}`];
  const fullName = `${String(owner["login"])}/${name}`;
  return {
    ...idsOf("Repository", number),
    name,
    full_name: fullName,
    private: number % 3 === 0,
    owner,
    description: Array.from({ length: 12 }, (_, at) => wordOf(number + at * at)).join(" "),
    ...linksOf(`${API}/repos/${fullName}`, REPOSITORY_LINKS),
    ssh_url: `git@github.com:${fullName}.git`,
    created_at: new Date(Date.UTC(2020, 0, number)),
    pushed_at: new Date(time),
    ...fieldsOf(
      "size stargazers_count watchers_count forks_count open_issues_count",
      (field) => number * field.length,
    ),
    ...fieldsOf(
      "fork has_issues has_projects has_downloads has_wiki has_pages archived disabled allow_forking is_template",
      (field) => (number + field.length) % 2 === 0,
    ),
    ...fieldsOf("homepage language mirror_url license", () => null),
    default_branch: "main",
  };
}

function createIssue(random: Random, repositoryUrl: string, time: number): Json {
  const number = random(20_000);
  return {
    ...linksOf(`${repositoryUrl}/issues/${number}`, "labels comments events timeline"),
    ...idsOf("Issue", random(100_000_000)),
    number,
    title: text(random, 7),
    user: createUser(random(5_000)),
    labels: Array.from({ length: random(3) }, () => ({
      ...idsOf("Label", random(100)),
      name: text(random, 1),
    })),
    state: "open",
    created_at: new Date(time),
    body: `${text(random, random(200))} ${sha(random)}`,
  };
}

function idsOf(kind: string, number: number): Json {
  const id = 21_031_067 + number * 7_919;
  return { id, node_id: btoa(`0${kind.length}:${kind}${id}`) };
}

function linksOf(url: string, names: string): Json {
  const links = Object.fromEntries(names.split(/\s+/).map((name) => [`${name}_url`, `${url}/${name}`]));
  return { url, html_url: url.replace("api.", ""), ...links };
}

function fieldsOf(names: string, valueOf: (name: string) => unknown): Json {
  return Object.fromEntries(names.split(" ").map((name) => [name, valueOf(name)]));
}

function wordOf(number: number): string {
  return WORDS[number % WORDS.length]!;
}

function text(random: Random, words: number): string {
  return Array.from({ length: words }, () => wordOf(random(WORDS.length))).join(" ");
}

function sha(random: Random): string {
  return Array.from({ length: 40 }, () => random(16).toString(16)).join("");
}
