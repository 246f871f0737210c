// `npm run client`: the client library as a package of its own, `raftline-client`, for those who want nothing else.
import { spawnSync } from 'node:child_process';
import { copyFileSync, cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join, relative, resolve } from 'node:path';

const NAME = 'raftline-client';
const ENTRY = 'dist/client/client';

/** Writes the package as an archive into a folder, and returns the path of the archive. `npm`: the command that runs npm. */
export function packClient(root, destination, [command, ...args] = ['npm']) {
  return withPackage(root, folder => {
    const packed = run(command, [...args, 'pack', '--json', '--pack-destination', destination], folder);
    return join(destination, JSON.parse(packed)[0].filename);
  });
}

/**
 * Commits the files of the package to a branch, and returns the commit. npm cannot install a folder of a repository, but it
 * can install a branch: `npm install git+https://…#BRANCH`. The files of this clone and its index stay as they are.
 */
export function commitClient(root, branch) {
  return withPackage(root, (folder, { version }) => {
    const git = (args, env = {}) => run('git', args, root, env).trim();
    const index = join(dirname(folder), 'index');
    const own = {
      GIT_INDEX_FILE: index,
      GIT_WORK_TREE: folder,
      GIT_DIR: git(['rev-parse', '--absolute-git-dir']),
    };
    // Some of the files are ignored where they are built.
    run('git', ['add', '--all', '--force', '.'], folder, own);
    const tree = git(['write-tree'], own);
    const [parent] = git(['for-each-ref', '--format=%(objectname)', `refs/heads/${branch}`]).split('\n');
    if (parent && git(['rev-parse', `${parent}^{tree}`]) === tree) return parent;
    const parents = parent ? ['-p', parent] : [];
    const source = git(['rev-parse', '--short', 'HEAD']);
    const commit = git(['commit-tree', tree, ...parents, '-m', `client ${version}, built from ${source}`]);
    git(['update-ref', `refs/heads/${branch}`, commit]);
    return commit;
  });
}

/** Calls `use` with a temporary folder that has the files of the package. */
function withPackage(root, use) {
  const temporary = mkdtempSync(join(tmpdir(), 'raftline-client-'));
  try {
    const folder = join(temporary, NAME);
    const manifest = writePackage(root, folder);
    return use(folder, manifest);
  } finally {
    rmSync(temporary, { recursive: true, force: true });
  }
}

function writePackage(root, folder) {
  const code = reach(root, `${ENTRY}.js`);
  const types = reach(root, `${ENTRY}.d.ts`);
  const commonJs = [`${ENTRY}.cjs`, `${ENTRY}.d.cts`];
  for (const file of [...code.files, ...types.files, ...commonJs]) {
    mkdirSync(dirname(join(folder, file)), { recursive: true });
    const text = readFileSync(join(root, file), 'utf8')
      // The source maps are larger than everything else, and are in the package `raftline`.
      .replace(/^\/\/# sourceMappingURL=.*\n?/m, '')
      // gRPC may be missing, and bundlers would refuse that. They do not follow an expression.
      .replace(
        /\bimport\(('[^']*grpc[^']*')\)/,
        'import(/* webpackIgnore: true */ /* @vite-ignore */ $1.trim())',
      );
    writeFileSync(join(folder, file), text);
  }
  cpSync(join(root, 'proto'), join(folder, 'proto'), { recursive: true });
  copyFileSync(join(root, 'LICENSE'), join(folder, 'LICENSE'));
  copyFileSync(join(root, 'client', 'README.md'), join(folder, 'README.md'));
  const manifest = manifestOf(JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')), code);
  writeFileSync(join(folder, 'package.json'), `${JSON.stringify(manifest, null, 2)}\n`);
  return manifest;
}

/** What is loaded only on demand, which is gRPC, has to be installed only by those who use it. */
function manifestOf({ version, license, type, engines, exports, dependencies }, { needed, onDemand }) {
  const optional = onDemand.filter(name => !needed.includes(name));
  return {
    name: NAME,
    version,
    description: 'The client library of raftline, a Raft-replicated configuration store',
    license,
    type,
    engines,
    exports: { '.': exports['.'], './package.json': './package.json' },
    types: `./${ENTRY}.d.ts`,
    dependencies: Object.fromEntries(needed.map(name => [name, dependencies[name]])),
    peerDependencies: Object.fromEntries(optional.map(name => [name, `^${dependencies[name]}`])),
    peerDependenciesMeta: Object.fromEntries(optional.map(name => [name, { optional: true }])),
  };
}

/**
 * All files that a built file imports, directly or not, and the packages: those that it needs, and those that it loads on
 * demand.
 */
function reach(root, entry) {
  const files = new Set();
  const packages = new Set();
  const later = [];
  const follow = (from, name) => {
    if (name.startsWith('.')) visit(relative(root, resolve(root, dirname(from), name)));
    else if (!name.startsWith('node:')) packages.add(/^(?:@[^/]+\/)?[^/]+/.exec(name)[0]);
  };
  const visit = path => {
    // Declarations name the sources of others.
    const file = path.replace(/(?<!\.d)\.ts$/, '.d.ts');
    if (files.has(file)) return;
    files.add(file);
    const text = readFileSync(join(root, file), 'utf8');
    for (const [, name] of text.matchAll(/\bimport\(['"]([^'"]+)['"]\)/g)) later.push([file, name]);
    for (const [, name] of text.matchAll(/^(?:import|export)\b[^'"`;=()]*['"]([^'"]+)['"]/gm))
      follow(file, name);
  };
  visit(entry);
  const needed = [...packages];
  for (const [from, name] of later) follow(from, name);
  return { files, needed, onDemand: [...packages] };
}

function run(command, args, cwd, env = {}) {
  const { status, stdout, stderr, error } = spawnSync(command, args, {
    cwd,
    env: { ...process.env, ...env },
    encoding: 'utf8',
  });
  if (status === 0) return stdout;
  throw new Error(`${command} ${args.join(' ')} failed: ${error?.message ?? stderr}`);
}
