// JSON with Jackson 2, which Spring Boot 3 uses.
package dev.groupcache.spring;

import com.fasterxml.jackson.core.JsonParser;
import com.fasterxml.jackson.databind.BeanDescription;
import com.fasterxml.jackson.databind.DeserializationConfig;
import com.fasterxml.jackson.databind.DeserializationContext;
import com.fasterxml.jackson.databind.DeserializationFeature;
import com.fasterxml.jackson.databind.JsonDeserializer;
import com.fasterxml.jackson.databind.SerializationFeature;
import com.fasterxml.jackson.databind.deser.BeanDeserializerBase;
import com.fasterxml.jackson.databind.deser.BeanDeserializerModifier;
import com.fasterxml.jackson.databind.json.JsonMapper;
import com.fasterxml.jackson.databind.jsontype.BasicPolymorphicTypeValidator;
import com.fasterxml.jackson.databind.module.SimpleModule;
import java.io.IOException;
import java.lang.reflect.Type;
import java.util.LinkedHashSet;
import java.util.Set;

final class Jackson2Mapper implements JsonFormat.Mapper {
    private final JsonMapper mapper;

    Jackson2Mapper(AllowedClasses allowed) {
        BasicPolymorphicTypeValidator.Builder subtypes = BasicPolymorphicTypeValidator.builder();
        allowed.prefixes().forEach(subtypes::allowIfSubType);
        mapper = JsonMapper.builder()
                .findAndAddModules()
                .addModule(new SimpleModule().addAbstractTypeMapping(Set.class, LinkedHashSet.class))
                .addModule(new SimpleModule("allowed classes").setDeserializerModifier(new OnlyAllowedBeans(allowed)))
                .polymorphicTypeValidator(subtypes.build())
                .disable(DeserializationFeature.FAIL_ON_UNKNOWN_PROPERTIES)
                .disable(DeserializationFeature.ADJUST_DATES_TO_CONTEXT_TIME_ZONE)
                .disable(SerializationFeature.WRITE_DATES_AS_TIMESTAMPS)
                .enable(SerializationFeature.WRITE_DATES_WITH_ZONE_ID)
                .build();
    }

    @Override
    public byte[] write(Object value, Type type) throws IOException {
        return mapper.writerFor(mapper.constructType(type)).writeValueAsBytes(value);
    }

    @Override
    public Object read(byte[] json, Type type) throws IOException {
        return mapper.readValue(json, mapper.constructType(type));
    }

    /** The validator sees only polymorphic types, not the declared type of a field. */
    @SuppressWarnings("serial")
    private static final class OnlyAllowedBeans extends BeanDeserializerModifier {
        private final AllowedClasses allowed;

        OnlyAllowedBeans(AllowedClasses allowed) {
            this.allowed = allowed;
        }

        @Override
        public JsonDeserializer<?> modifyDeserializer(
                DeserializationConfig config, BeanDescription bean, JsonDeserializer<?> deserializer) {
            if (!(deserializer instanceof BeanDeserializerBase)
                    || allowed.allows(bean.getBeanClass().getName())) {
                return deserializer;
            }
            return new JsonDeserializer<Object>() {
                @Override
                public Object deserialize(JsonParser parser, DeserializationContext context) throws IOException {
                    return context.reportInputMismatch(this, "it has a class that is not allowed");
                }
            };
        }
    }
}
