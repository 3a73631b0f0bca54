//! Tests of the CRD, its rules and its generated files, in one binary.

mod definition;
mod quickstart;
mod reference;
mod rules;
mod validation;
