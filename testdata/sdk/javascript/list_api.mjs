// Prints the public API of the SDK in ./sdk/javascript, one fact on each line. A compatible change only adds lines.
// The argument selects another entry point than "index". No fact may depend on the name of a private module.

import { createRequire } from "node:module";
import { pathToFileURL } from "node:url";
import ts from "../../../.ci/js/node_modules/typescript/lib/typescript.js";

const ENTRY = process.argv[2] ?? "index";
const IMPORT_PATH = ENTRY === "index" ? "postrider" : `postrider/${ENTRY}`;
const DECLARATIONS = `sdk/javascript/${ENTRY}.d.ts`;
const MAX_DEPTH = 4;

// Only the SDK creates instances of these classes.
const CLIENT_ERRORS = ["ClientError", "NeedsOperator", "ResultTimeout", "RunFailed", "Unavailable"];
const INTERNAL_CONSTRUCTORS = ["Agent", "Context", "Workflow", ...CLIENT_ERRORS];

const program = ts.createProgram([DECLARATIONS], { module: ts.ModuleKind.NodeNext, lib: ["lib.es2022.d.ts"], types: [] });
const checker = program.getTypeChecker();
const index = checker.getSymbolAtLocation(/** @type {ts.SourceFile} */ (program.getSourceFile(DECLARATIONS)));
const exported = checker
  .getExportsOfModule(/** @type {ts.Symbol} */ (index))
  .map((symbol) => (symbol.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(symbol) : symbol));

/** @param {string} fact */
function print(fact) {
  process.stdout.write(`${fact}\n`);
}

/** @param {ts.Node | undefined} declaration */
function inSDK(declaration) {
  return declaration !== undefined && !declaration.getSourceFile().fileName.includes("node_modules/");
}

/**
 * Prints the members, options and parameters that can be reached from a type.
 * @param {string} path
 * @param {ts.Type} type
 * @param {number} depth
 */
function printType(path, type, depth) {
  if (depth > 0 && exported.includes(type.aliasSymbol ?? type.symbol)) return; // it has its own lines
  if (depth > 0 && type.symbol?.name === "App") return; // the main entry point lists it
  if (depth > MAX_DEPTH) return;

  if (type.isUnion()) {
    for (const member of type.types) printType(path, member, depth);
  } else if (type.isStringLiteral()) {
    print(`${path} can be "${type.value}"`);
  } else if (checker.isArrayType(type)) {
    printType(`${path}[]`, checker.getTypeArguments(/** @type {ts.TypeReference} */ (type))[0], depth + 1);
  } else if (!(type.flags & ts.TypeFlags.Instantiable)) {
    for (const signature of type.getCallSignatures()) printSignature(path, signature, depth);
    for (const property of type.getProperties()) {
      const isPrivate = property.name.startsWith("#") || property.name.startsWith("__@TRANSPORT@");
      if (isPrivate || !inSDK(property.declarations?.[0])) continue;
      print(`${path}.${property.name}`);
      printType(`${path}.${property.name}`, checker.getTypeOfSymbol(property), depth + 1);
    }
  }
}

/**
 * @param {string} path
 * @param {ts.Signature} signature
 * @param {number} depth
 */
function printSignature(path, signature, depth) {
  const declaration = signature.getDeclaration();
  if (!inSDK(declaration)) return;

  const fixed = declaration.parameters.filter((parameter) => !parameter.dotDotDotToken);
  const required = fixed.filter((parameter) => !parameter.questionToken);
  for (let count = required.length; count <= fixed.length; count++) print(`${path} accepts ${count} arguments`);

  const rest = declaration.parameters[fixed.length]; // with the type never[], it only detects surplus arguments
  if (rest && rest.type?.getText() !== "never[]") print(`${path} is variadic`);

  fixed.forEach((parameter, i) => printType(`${path}(${i})`, checker.getTypeAtLocation(parameter), depth + 1));
  printType(`${path}()`, signature.getReturnType(), depth + 1);
}

for (const symbol of exported) {
  print(`${symbol.name} is declared`);
  if (symbol.flags & ts.SymbolFlags.Type) printType(symbol.name, checker.getDeclaredTypeOfSymbol(symbol), 0);
  if (symbol.flags & ts.SymbolFlags.Function) printType(symbol.name, checker.getTypeOfSymbol(symbol), 0);
  if (symbol.flags & ts.SymbolFlags.Class && !INTERNAL_CONSTRUCTORS.includes(symbol.name)) {
    const signatures = checker.getTypeOfSymbol(symbol).getConstructSignatures();
    for (const signature of signatures) printSignature(`new ${symbol.name}`, signature, 0);
  }
}

// A project imports either the file in its copy of the SDK, or the installed package.
const file = pathToFileURL(`sdk/javascript/${ENTRY}.js`).href;
const sdk = await import(file);
const packaged = await import(pathToFileURL(createRequire(file).resolve(IMPORT_PATH)).href);
const errors = Object.keys(sdk).filter((name) => sdk[name].prototype instanceof Error);

for (const [name, value] of Object.entries(sdk)) {
  print(`${name} is a ${typeof value}`);
  if (packaged[name] === value) print(`${name} is exported by "${IMPORT_PATH}" and "./postrider/${ENTRY}.js"`);
}

for (const name of errors) {
  const error = Object.create(sdk[name].prototype);
  for (const base of errors) print(`${name} is caught as ${base}: ${error instanceof sdk[base]}`);
}
