//! API server access: the client, readable error messages and permission checks.

use std::env;

use anyhow::{Context, anyhow};
use k8s_openapi::api::authorization::v1::{
    ResourceAttributes, SelfSubjectAccessReview, SelfSubjectAccessReviewSpec,
};
use kube::api::PostParams;
use kube::config::{KubeConfigOptions, Kubeconfig, NoProxyError};
use kube::{Api, Client, Config};

use crate::args::KubernetesArgs;
use crate::proxy;

/// Builds a client the way kubectl does. Its default namespace is the one to search.
pub(crate) async fn connect(args: &KubernetesArgs) -> anyhow::Result<Client> {
    let options = KubeConfigOptions { context: args.context.clone(), ..KubeConfigOptions::default() };
    let config = async {
        anyhow::Ok(match &args.kubeconfig {
            Some(file) => Config::from_custom_kubeconfig(Kubeconfig::read_from(file)?, &options).await?,
            None if args.context.is_some() => Config::from_kubeconfig(&options).await?,
            None => Config::infer().await?,
        })
    };
    let mut config = config.await.map_err(|error| unusable(&error))?;
    config.default_namespace = args.namespace.clone().unwrap_or(config.default_namespace);
    let proxy = configured_proxy(args)
        .or_else(|| proxy::from_environment(&config.cluster_url, |name| env::var(name).ok()));
    config.proxy_url = proxy.as_deref().map(proxy::parse).transpose()?;
    Client::try_from(config).map_err(plain).context("the kubeconfig cannot be used")
}

fn unusable(error: &anyhow::Error) -> anyhow::Error {
    // kube errors already include their causes in their messages.
    let cause = error.root_cause();
    if cause.is::<NoProxyError>() {
        anyhow!("NO_PROXY cannot be used: {cause}; list hosts and networks with one comma between them")
    } else {
        anyhow!("the kubeconfig cannot be used: {cause}")
    }
}

/// The `proxy-url` of the context's cluster. It applies whatever the environment says.
fn configured_proxy(args: &KubernetesArgs) -> Option<String> {
    // In a pod there may be no kubeconfig.
    let kubeconfig = args.kubeconfig.as_ref().map_or_else(Kubeconfig::read, Kubeconfig::read_from).ok()?;
    let name = args.context.clone().or(kubeconfig.current_context)?;
    let context = kubeconfig.contexts.into_iter().find(|context| context.name == name)?.context?;
    let cluster = kubeconfig.clusters.into_iter().find(|cluster| cluster.name == context.cluster)?.cluster?;
    cluster.proxy_url.filter(|url| !url.is_empty())
}

/// Reduces an error to the API server's message, or to the root cause if there was no response.
pub(crate) fn plain(error: kube::Error) -> anyhow::Error {
    match error {
        kube::Error::Api(status) => anyhow!("{}", status.message.trim()),
        error => anyhow!("no response from the API server: {}", anyhow::Error::from(error).root_cause()),
    }
}

/// True if the object, or its kind, does not exist.
pub(crate) fn is_missing(error: &kube::Error) -> bool {
    matches!(error, kube::Error::Api(status) if status.code == 404)
}

/// Whether the caller may create this: `resource.group/subresource`, as `kubectl auth can-i` writes it.
pub(crate) async fn may_create(client: &Client, what: &str, namespace: Option<&str>) -> anyhow::Result<bool> {
    let (kind, subresource) = what.split_once('/').unwrap_or((what, ""));
    let (resource, group) = kind.split_once('.').unwrap_or((kind, ""));
    let [verb, resource, group, subresource] =
        ["create", resource, group, subresource].map(|text| Some(text.to_owned()));
    let namespace = namespace.map(str::to_owned);
    let attributes =
        ResourceAttributes { verb, resource, group, subresource, namespace, ..ResourceAttributes::default() };
    let spec =
        SelfSubjectAccessReviewSpec { resource_attributes: Some(attributes), non_resource_attributes: None };
    let review = SelfSubjectAccessReview { spec, ..SelfSubjectAccessReview::default() };
    let review = Api::all(client.clone()).create(&PostParams::default(), &review).await.map_err(plain)?;
    Ok(review.status.is_some_and(|status| status.allowed))
}
