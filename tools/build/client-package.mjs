// `npm run client`: builds `raftline-client`, a package that contains only the client library.
import { spawnSync } from 'node:child_process';
import { copyFileSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join, relative, resolve } from 'node:path';
import { transformSync } from 'esbuild';
import { publicTypesOf } from './public-types.mjs';

const NAME = 'raftline-client';
const ENTRY = 'dist/client/client';
const PROTO = 'proto/raftline.proto';
/** Node.js prints the source line of an uncaught error, so lines stay short. */
const COMPACT = { minifyWhitespace: true, minifySyntax: true, lineLimit: 120 };
/** These are optional too, but as peer dependencies they would conflict with an application that uses Ajv 6. */
const UNDECLARED_PACKAGES = ['ajv', 'ajv-formats', 're2js'];

/**
 * Packs the client package, and returns the path of the tarball.
 * @param {string} root
 * @param {string} destination
 * @param {readonly string[]} npm the command line that runs npm
 */
export function packClient(root, destination, npm = ['npm']) {
  const [command = 'npm', ...args] = npm;
  return withPackage(root, directory => {
    const packed = run(command, [...args, 'pack', '--json', '--pack-destination', destination], directory);
    // npm 11 prints an array, and npm 12 an object with a member for each package.
    return join(destination, Object.values(JSON.parse(packed))[0].filename);
  });
}

/**
 * Commits the package to a branch, and returns the commit. npm cannot install a subdirectory of a repository, but it can
 * install a branch: `npm install git+https://…#BRANCH`. The work tree and index of this clone are not touched.
 * @param {string} root
 * @param {string} branch
 */
export function commitClient(root, branch) {
  return withPackage(root, (directory, version) => {
    const git = (/** @type {string[]} */ args, env = {}) => run('git', args, root, env).trim();
    const packageEnv = {
      GIT_INDEX_FILE: join(dirname(directory), 'index'),
      GIT_WORK_TREE: directory,
      GIT_DIR: git(['rev-parse', '--absolute-git-dir']),
    };
    // --force, because build output is git-ignored.
    run('git', ['add', '--all', '--force', '.'], directory, packageEnv);
    const tree = git(['write-tree'], packageEnv);
    const [parent] = git(['for-each-ref', '--format=%(objectname)', `refs/heads/${branch}`]).split('\n');
    if (parent && git(['rev-parse', `${parent}^{tree}`]) === tree) return parent;
    const parents = parent ? ['-p', parent] : [];
    const source = git(['rev-parse', '--short', 'HEAD']);
    const commit = git(['commit-tree', tree, ...parents, '-m', `client ${version}, built from ${source}`]);
    git(['update-ref', `refs/heads/${branch}`, commit]);
    return commit;
  });
}

/**
 * Calls `use` with a temporary directory that contains the package.
 * @param {string} root
 * @param {(directory: string, version: string) => string} use
 */
function withPackage(root, use) {
  const temporary = mkdtempSync(join(tmpdir(), 'raftline-client-'));
  try {
    const directory = join(temporary, NAME);
    return use(directory, writePackage(root, directory).version);
  } finally {
    rmSync(temporary, { recursive: true, force: true });
  }
}

/** @param {string} root @param {string} directory */
function writePackage(root, directory) {
  const code = importGraph(root, `${ENTRY}.js`);
  const types = publicTypesOf(root, `${ENTRY}.d.ts`);
  const commonJs = [`${ENTRY}.cjs`, `${ENTRY}.d.cts`];
  for (const file of [...code.files, ...types.keys(), ...commonJs]) {
    mkdirSync(dirname(join(directory, file)), { recursive: true });
    // The source maps are larger than everything else, and are in the package `raftline`.
    const built = readFileSync(join(root, file), 'utf8').replace(/^\/\/# sourceMappingURL=.*\n?/m, '');
    // Editors show the comments of the declarations, so those of the code are left out. Names stay, for stack traces.
    const text = file.endsWith('.js')
      ? transformSync(built, COMPACT).code
      : withoutHelpTypes(types.get(file) ?? built);
    writeFileSync(join(directory, file), /\.c?js$/.test(file) ? hideOptionalImports(text) : text);
  }
  // The client only loads the definitions. Their comments, which are most of the file, are in the package `raftline`.
  mkdirSync(dirname(join(directory, PROTO)));
  writeFileSync(join(directory, PROTO), readFileSync(join(root, PROTO), 'utf8').replace(/^ *\/\/.*\n/gm, ''));
  copyFileSync(join(root, 'LICENSE'), join(directory, 'LICENSE'));
  copyFileSync(join(root, 'client', 'README.md'), join(directory, 'README.md'));
  const manifest = manifestOf(JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')), code);
  writeFileSync(join(directory, 'package.json'), `${JSON.stringify(manifest, null, 2)}\n`);
  return manifest;
}

/**
 * The declarations of the operation table repeat each help text as a literal type, which nothing uses.
 * @param {string} declarations
 */
function withoutHelpTypes(declarations) {
  return declarations.replace(/^( *readonly (?:about|example)): ['"].*;$/gm, '$1: string;');
}

/**
 * Bundlers fail on a package that is not installed, so the ES modules leave all optional ones to Node.js, which loads them
 * at run time. webpack and Turbopack read the comment, and the others do not resolve an expression.
 * @param {string} code
 */
function hideOptionalImports(code) {
  /** @param {string} literal a string in double quotes, which `lineLimit` may have continued on the next line */
  const isOptional = literal => /^"(\.\/grpc-calls\.js"|(?!node:)[^.])/.test(literal.replaceAll('\\\n', ''));
  return code
    .replace(/\bimport\(\s*("[^"]+")\s*\)/g, (call, name) =>
      isOptional(name) ? `import(/* webpackIgnore: true */ /* @vite-ignore */ ${name}.trim())` : call,
    )
    .replace(/\brequire\(("[^"]+")\)/g, (call, name) => (isOptional(name) ? optionalRequireOf(name) : call));
}

/**
 * esbuild bundles a package that is required in a `try` block if it is installed, and deployed bundles of the CommonJS
 * entry rely on that. webpack would warn of a missing one, but skips a branch that it knows to be dead.
 * @param {string} literal
 */
function optionalRequireOf(literal) {
  const bundled = `if(typeof __webpack_require__!=="function")return require(/* webpackIgnore: true */${literal})`;
  const installed = `process.getBuiltinModule("node:module").createRequire(__filename)(${literal})`;
  return `(()=>{try{${bundled}}catch{}return ${installed}})()`;
}

/**
 * Packages that are only imported dynamically (gRPC and age) become optional peer dependencies.
 * @param {Record<'version' | 'license' | 'type', string> & Record<'engines' | 'exports' | 'dependencies', Record<string, unknown>>} manifest
 * @param {{ needed: string[], onDemand: string[] }} packages
 */
function manifestOf({ version, license, type, engines, exports, dependencies }, { needed, onDemand }) {
  const optional = onDemand.filter(name => !needed.includes(name) && !UNDECLARED_PACKAGES.includes(name));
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
 * The files and packages that a built file imports, transitively. `needed` lists the packages that are imported statically.
 * @param {string} root
 * @param {string} entry
 */
function importGraph(root, entry) {
  /** @type {Set<string>} */
  const files = new Set();
  /** @type {Set<string>} */
  const packages = new Set();
  /** @type {[from: string, name: string][]} */
  const dynamicImports = [];
  /** @param {string} from @param {string} name */
  const follow = (from, name) => {
    if (name.startsWith('.')) visit(relative(root, resolve(root, dirname(from), name)));
    else if (!name.startsWith('node:')) packages.add(/^(?:@[^/]+\/)?[^/]+/.exec(name)?.[0] ?? name);
  };
  /** @param {string} file */
  const visit = file => {
    if (files.has(file)) return;
    files.add(file);
    const text = readFileSync(join(root, file), 'utf8');
    for (const [, name = ''] of text.matchAll(/\bimport\(['"]([^'"]+)['"]\)/g))
      dynamicImports.push([file, name]);
    for (const [, name = ''] of text.matchAll(/^(?:import|export)\b[^'"`;=()]*['"]([^'"]+)['"]/gm))
      follow(file, name);
  };
  visit(entry);
  const needed = [...packages];
  for (const [from, name] of dynamicImports) follow(from, name);
  return { files, needed, onDemand: [...packages] };
}

/** @param {string} command @param {string[]} args @param {string} cwd */
function run(command, args, cwd, env = {}) {
  const { status, stdout, stderr, error } = spawnSync(command, args, {
    cwd,
    env: { ...process.env, ...env },
    encoding: 'utf8',
  });
  if (status === 0) return stdout;
  throw new Error(`${command} ${args.join(' ')} failed: ${error?.message ?? stderr}`);
}
