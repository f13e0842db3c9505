//! Finds variables and methods in the address space of a server.

use std::{
    collections::{BTreeSet, VecDeque},
    ops::RangeInclusive,
};

use anyhow::{Context, Result, ensure};
use millpond_core::time::Timestamp;
use opcua_client::Session;
use opcua_types::{
    Argument, BrowseDescription, BrowseDirection, EUInformation, NodeClass, NodeId, ObjectId, ReferenceDescription,
    ReferenceTypeId, TimestampsToReturn, Variant,
};

use super::Settings;

/// Small servers accept no more nodes in a request.
pub const PER_REQUEST: usize = 100;
const NODES_MAX: usize = 50_000;

#[derive(Default)]
pub struct Variable {
    pub name: String,
    pub id: NodeId,
    pub unit: String,
    pub last: Option<Variant>,
    /// Changes of these times were stored before the subscription delivered them.
    pub stored: Option<RangeInclusive<Timestamp>>,
}

/// A variable or method below a folder.
pub struct BrowsedNode {
    pub path: Vec<String>,
    pub id: NodeId,
    pub is_method: bool,
    pub unit: String,
}

async fn references(
    session: &Session,
    id: &NodeId,
    browse_direction: BrowseDirection,
) -> Result<Vec<ReferenceDescription>> {
    let (node_id, reference_type_id) = (id.clone(), ReferenceTypeId::HierarchicalReferences.into());
    let all = BrowseDescription {
        node_id,
        browse_direction,
        reference_type_id,
        include_subtypes: true,
        node_class_mask: 0,
        result_mask: 0x3f,
    };
    let (mut page, mut found) = (session.browse(&[all], 1000, None).await?.pop(), Vec::new());
    while let Some(result) = page.take() {
        found.extend(result.references.into_iter().flatten());
        if !result.continuation_point.is_null_or_empty() && found.len() <= NODES_MAX {
            page = session.browse_next(false, &[result.continuation_point]).await?.pop();
        }
    }
    Ok(found)
}

async fn children(session: &Session, id: &NodeId) -> Result<Vec<ReferenceDescription>> {
    references(session, id, BrowseDirection::Forward).await
}

fn named(children: &[ReferenceDescription], name: &str) -> Option<NodeId> {
    children.iter().find(|child| child.browse_name.name.as_ref() == name).map(|child| child.node_id.node_id.clone())
}

pub async fn value(session: &Session, id: NodeId) -> Result<Variant> {
    Ok(session
        .read(&[id.into()], TimestampsToReturn::Neither, 0.0)
        .await?
        .pop()
        .and_then(|read| read.value)
        .unwrap_or_default())
}

/// `place` is a node id, or a path below `Objects`.
async fn resolve(session: &Session, place: &str) -> Result<NodeId> {
    if let Ok(id) = place.parse() {
        return Ok(id);
    }
    let mut id = ObjectId::ObjectsFolder.into();
    for name in place.split('/').filter(|name| !name.is_empty()) {
        id = named(&children(session, &id).await?, name)
            .with_context(|| format!("the server has no `{name}` in the path `{place}`"))?;
    }
    Ok(id)
}

async fn unit(session: &Session, children: &[ReferenceDescription]) -> Result<String> {
    let Some(id) = named(children, "EngineeringUnits") else { return Ok(String::new()) };
    let Variant::ExtensionObject(object) = value(session, id).await? else { return Ok(String::new()) };
    Ok(object.inner_as::<EUInformation>().map(|unit| unit.display_name.text.as_ref().to_owned()).unwrap_or_default())
}

/// Everything below a place, without properties and the server's diagnostics.
pub async fn below(session: &Session, place: &str) -> Result<Vec<BrowsedNode>> {
    let mut open = VecDeque::from([(Vec::new(), resolve(session, place).await?, NodeClass::Object)]);
    let (mut found, mut seen) = (Vec::new(), BTreeSet::new());
    while let Some((path, id, class)) = open.pop_front() {
        let children = children(session, &id).await?;
        for child in children.iter().filter(|child| child.reference_type_id != ReferenceTypeId::HasProperty) {
            let id = child.node_id.node_id.clone();
            if id.namespace > 0 && seen.insert(id.to_string()) {
                open.push_back(([&path[..], &[child.browse_name.name.to_string()]].concat(), id, child.node_class));
            }
        }
        ensure!(seen.len() <= NODES_MAX, "`{place}` has more than {NODES_MAX} nodes; choose a folder in it");
        if matches!(class, NodeClass::Variable | NodeClass::Method) {
            found.push(BrowsedNode {
                path,
                id,
                is_method: class == NodeClass::Method,
                unit: unit(session, &children).await?,
            });
        }
    }
    Ok(found)
}

pub async fn variables(session: &Session, settings: &Settings) -> Result<Vec<Variable>> {
    let mut variables = Vec::new();
    for (name, place) in &settings.variables {
        let id = resolve(session, place).await?;
        let unit = unit(session, &children(session, &id).await?).await?;
        variables.push(Variable { name: name.clone(), id, unit, ..Variable::default() });
    }
    for folder in &settings.folders {
        let found = below(session, folder).await?.into_iter().filter(|found| !found.is_method);
        variables.extend(found.map(|BrowsedNode { path, id, unit, .. }| Variable {
            name: path.join("."),
            id,
            unit,
            ..Variable::default()
        }));
    }
    let mut names = BTreeSet::new();
    for Variable { name, .. } in &variables {
        ensure!(
            names.insert(name),
            "two variables would be the metric `{name}`; use the folder above both, or two sources"
        );
    }
    Ok(variables)
}

/// The object of a method, the method, and its input arguments.
pub async fn method(session: &Session, place: &str) -> Result<(NodeId, NodeId, Vec<Argument>)> {
    let id = resolve(session, place).await?;
    // Objects of one type can share a method, so a path decides.
    let object = match place.parse::<NodeId>() {
        Err(_) => resolve(session, place.rsplit_once('/').unwrap_or_default().0).await?,
        Ok(_) => match &references(session, &id, BrowseDirection::Inverse).await?[..] {
            [only] => only.node_id.node_id.clone(),
            _ => anyhow::bail!("the method does not belong to exactly one object; name it by its path"),
        },
    };
    let mut arguments = Vec::new();
    if let Some(property) = named(&children(session, &id).await?, "InputArguments")
        && let Variant::Array(all) = value(session, property).await?
    {
        arguments.extend(all.values.iter().filter_map(|value| match value {
            Variant::ExtensionObject(object) => object.inner_as::<Argument>().cloned(),
            _ => None,
        }));
    }
    Ok((object, id, arguments))
}
