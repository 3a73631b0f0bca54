// JSON with Jackson 3, which Spring Boot 4 uses.
package dev.groupcache.spring;

import java.lang.reflect.Type;
import java.util.LinkedHashSet;
import java.util.Set;
import tools.jackson.core.JsonParser;
import tools.jackson.databind.BeanDescription;
import tools.jackson.databind.DeserializationConfig;
import tools.jackson.databind.DeserializationContext;
import tools.jackson.databind.ValueDeserializer;
import tools.jackson.databind.cfg.DateTimeFeature;
import tools.jackson.databind.deser.ValueDeserializerModifier;
import tools.jackson.databind.deser.bean.BeanDeserializerBase;
import tools.jackson.databind.json.JsonMapper;
import tools.jackson.databind.jsontype.BasicPolymorphicTypeValidator;
import tools.jackson.databind.module.SimpleModule;

final class Jackson3Mapper implements JsonFormat.Mapper {
    private final JsonMapper mapper;

    Jackson3Mapper(AllowedClasses allowed) {
        BasicPolymorphicTypeValidator.Builder subtypes = BasicPolymorphicTypeValidator.builder();
        allowed.prefixes().forEach(subtypes::allowIfSubType);
        mapper = JsonMapper.builder()
                .findAndAddModules()
                .addModule(new SimpleModule().addAbstractTypeMapping(Set.class, LinkedHashSet.class))
                .addModule(new SimpleModule("allowed classes").setDeserializerModifier(new OnlyAllowedBeans(allowed)))
                .polymorphicTypeValidator(subtypes.build())
                .disable(DateTimeFeature.ADJUST_DATES_TO_CONTEXT_TIME_ZONE)
                .enable(DateTimeFeature.WRITE_DATES_WITH_ZONE_ID)
                .build();
    }

    @Override
    public byte[] write(Object value, Type type) {
        return mapper.writerFor(mapper.constructType(type)).writeValueAsBytes(value);
    }

    @Override
    public Object read(byte[] json, Type type) {
        return mapper.readValue(json, mapper.constructType(type));
    }

    /** The validator sees only polymorphic types, not the declared type of a field. */
    @SuppressWarnings("serial")
    private static final class OnlyAllowedBeans extends ValueDeserializerModifier {
        private final AllowedClasses allowed;

        OnlyAllowedBeans(AllowedClasses allowed) {
            this.allowed = allowed;
        }

        @Override
        public ValueDeserializer<?> modifyDeserializer(
                DeserializationConfig config, BeanDescription.Supplier bean, ValueDeserializer<?> deserializer) {
            if (!(deserializer instanceof BeanDeserializerBase)
                    || allowed.allows(bean.getBeanClass().getName())) {
                return deserializer;
            }
            return new ValueDeserializer<Object>() {
                @Override
                public Object deserialize(JsonParser parser, DeserializationContext context) {
                    return context.reportInputMismatch(this, "it has a class that is not allowed");
                }
            };
        }
    }
}
