// Removes the user's settings from the environment of the tests, and so of every program that they start.

/** A test that is about one of these sets it itself. */
const USER_SETTINGS = [
  /^((https?|all|grpc|no|no_grpc)_proxy|NODE_USE_ENV_PROXY)$/i,
  /^(FORCE_COLOR|NO_COLOR|NODE_DISABLE_COLORS|CLICOLOR(_FORCE)?)$/,
  /^(EDITOR|VISUAL|NOTIFY_SOCKET)$/,
  // git sets these for a hook, and they would point the repositories of the tests at the clone.
  /^GIT_(DIR|WORK_TREE|INDEX_FILE)$/,
  // The address and login of the user's own cluster. The exceptions are settings of the tests.
  /^RAFTLINE_(?!(TEST|TRANSPORT|EARLIER)$)/,
  // Node.js reads these certificates at each start, which can take longer than the start itself.
  /^NODE_EXTRA_CA_CERTS$/,
  // Under `node --watch`, this makes each child process with a channel report its modules to its parent.
  /^WATCH_REPORT_DEPENDENCIES$/,
];

/** Only npm leaves the machine, so it gets what it needs for that through its own settings. */
const NPM_SETTINGS = {
  npm_config_cafile: ['NODE_EXTRA_CA_CERTS'],
  npm_config_https_proxy: ['https_proxy', 'HTTPS_PROXY', 'http_proxy', 'HTTP_PROXY'],
  npm_config_noproxy: ['no_proxy', 'NO_PROXY'],
};

export function settleEnvironment() {
  const { env } = process;
  for (const [setting, names] of Object.entries(NPM_SETTINGS)) {
    const value = names.map(name => env[name]).find(Boolean);
    if (value !== undefined) env[setting] ||= value;
  }
  for (const name of Object.keys(env))
    if (USER_SETTINGS.some(pattern => pattern.test(name))) delete env[name];
  // Commands that a test runs in this process must not take it for a program of npx, and watch npx or suggest it.
  if (env.npm_command === 'exec') {
    delete env.npm_command;
    delete env.npm_lifecycle_script;
  }
}
